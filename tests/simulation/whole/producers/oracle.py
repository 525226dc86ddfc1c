"""Judges each producer through the sidecar by its direct twin: waits, stale refreshes, loss, duplicates and order.

One oracle has all of these, because a rule that improves one of them usually worsens another.
"""

from tests.simulation.whole.producers import excuses, outcome


def like_its_twin(world):
    """A producer fares no worse through the sidecar than directly, except as the manual says."""
    for through, direct in world.pairs:
        pair = excuses.Pair(world, through, direct)
        for judge in (_silence, _slowest_record, _stale_refreshes, _acknowledged_loss, _loss, _duplicates, _order):
            for time_s, text in judge(pair):
                yield time_s, f"{judge.__name__[1:]}: {through.plan.name} {text}"


def _silence(pair):
    direct_s = max((until_s - since_s for (since_s, until_s), _ in outcome.silences(pair.direct)), default=0)
    for of_any, of_record in outcome.silences(pair.through):
        for wait, excused in ((of_record, excuses.OF_SILENT_RECORDS), (of_any, excuses.OF_SILENT_READS)):
            if wait and wait.until_s - wait.since_s > direct_s + excuses.allowed(excused, pair, wait):
                yield wait.until_s, f"had no response for {wait.until_s - wait.since_s:.3f} s; directly {direct_s:.3f}"
                return


def _slowest_record(pair):
    direct_s = max((until_s - since_s for since_s, until_s in outcome.acknowledgements(pair.direct)), default=0)
    for wait in sorted(outcome.acknowledgements(pair.through), key=lambda wait: wait.since_s - wait.until_s):
        if wait.until_s - wait.since_s > direct_s + excuses.allowed(excuses.OF_SLOW_RECORDS, pair, wait):
            yield wait.until_s, f"waited {wait.until_s - wait.since_s:.3f} s for a record; directly {direct_s:.3f}"
            return


def _stale_refreshes(pair):
    for attempt in pair.through.attempts:
        if attempt.partitions is not None:
            seen = max((count for time_s, count in pair.world.seen if time_s < attempt.sent_s), default=0)
            if attempt.partitions < seen and not excuses.allowed(excuses.OF_STALE_REFRESHES, pair, attempt):
                yield attempt.ended_s, f"was shown {attempt.partitions} partitions after {seen}, and no record waited"


def _acknowledged_loss(pair):
    if lost := outcome.acknowledged(pair.through) - set(outcome.appended(pair.through)):
        yield pair.through.exited_s, f"lost {len(lost)} acknowledged records"


def _loss(pair):
    arrived = set(outcome.appended(pair.through))
    lost = set(outcome.appended(pair.direct)) - arrived
    if len(lost) > excuses.allowed(excuses.OF_LOSS, pair, lost):
        yield pair.through.exited_s, f"lost {len(lost)} records that arrived directly; {len(arrived)} arrived"


def _duplicates(pair):
    through = outcome.duplicates(pair.through)
    direct = outcome.duplicates(pair.direct)
    if through > direct + excuses.allowed(excuses.OF_DUPLICATES, pair):
        yield pair.through.exited_s, f"made {through} duplicates; directly {direct}"


def _order(pair):
    late = outcome.behind_successor(pair.through)
    direct = len(outcome.behind_successor(pair.direct))
    if len(late) > direct + excuses.allowed(excuses.OF_ORDER, pair, late):
        yield pair.through.exited_s, f"had {len(late)} records behind its successor's; directly {direct}"
