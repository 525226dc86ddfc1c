"""Judges each producer through the sidecar by two controls: waits, stale refreshes, loss, duplicates and order.

One control connects directly. The other uses a plain relay that stands still whenever the sidecar does.

One oracle has all the criteria, because a rule that improves one of them usually worsens another.
"""

from typing import NamedTuple

from tests.simulation.whole.producers import excuses, outcome


class Fault(NamedTuple):
    """A finding of the oracle. Its ``figure`` is in seconds or in records, and ``text`` continues after the figure."""

    symptom: str
    producer: str
    time_s: float
    figure: float
    text: str


def like_its_twins(world):
    """A producer fares no worse through the sidecar than its controls, except as the manual says."""
    for fault in faults(world):
        yield fault.time_s, f"{fault.symptom}: {fault.producer}: {round(fault.figure, 3)} {fault.text}"


def faults(world):
    """Yields a `Fault` for each way in which a producer has fared worse than the manual allows."""
    for twins in world.twins:
        trio = excuses.Trio(world, *twins)
        for judge in (_silence, _slowest_record, _stale_refreshes, _acknowledged_loss, _loss, _duplicates, _order):
            for found in judge(trio):
                yield Fault(judge.__name__[1:], trio.plan.name, *found)


def _silence(trio):
    direct, relayed = ([wait for wait, _ in outcome.silences(each)] for each in trio.controls)
    for of_any, of_record in outcome.silences(trio.through):
        for wait, excused in ((of_record, excuses.OF_SILENT_RECORDS), (of_any, excuses.OF_SILENT_READS)):
            if wait and (control_s := _exceeded_s(trio, wait, direct, relayed, excused)) is not None:
                yield wait.until_s, wait.length_s, f"s without a response; a control had {control_s:.3f} s"
                return


def _slowest_record(trio):
    direct, relayed = map(outcome.acknowledgements, trio.controls)
    for wait in sorted(outcome.acknowledgements(trio.through), key=lambda wait: -wait.length_s):
        if (control_s := _exceeded_s(trio, wait, direct, relayed, excuses.OF_SLOW_RECORDS)) is not None:
            yield wait.until_s, wait.length_s, f"s for an acknowledgement; a control waited {control_s:.3f} s"
            return


def _exceeded_s(trio, wait, direct, relayed, excused):
    """Returns the longest wait of the controls if ``wait`` exceeds it by more than is excused, and otherwise None.

    A wait at the relay counts only if it overlaps ``wait``. Otherwise one stop would excuse every wait of the seed.
    """
    overlapping = [each.length_s for each in relayed if each.since_s <= wait.until_s and wait.since_s <= each.until_s]
    direct_s = max((each.length_s for each in direct), default=0)
    # The relayed twin may have had nothing in flight during a stop.
    control_s = max([direct_s + trio.stopped_s(*wait), *overlapping])
    return control_s if wait.length_s > control_s + excuses.allowed(excused, trio, wait) else None


def _stale_refreshes(trio):
    for attempt in trio.through.attempts:
        if attempt.partitions is not None:
            seen = max((count for time_s, count in trio.world.seen if time_s < attempt.sent_s), default=0)
            if attempt.partitions < seen and not excuses.allowed(excuses.OF_STALE_REFRESHES, trio, attempt):
                yield attempt.ended_s, attempt.partitions, f"partitions were shown after {seen}, and no record waited"


def _acknowledged_loss(trio):
    if lost := outcome.acknowledged(trio.through) - set(outcome.appended(trio.through)):
        yield trio.through.exited_s, len(lost), "acknowledged records were lost"


def _loss(trio):
    arrived = set(outcome.appended(trio.through))
    lost = set.intersection(*(set(outcome.appended(each)) for each in trio.controls)) - arrived
    if len(lost) > excuses.allowed(excuses.OF_LOSS, trio, lost):
        yield (
            trio.through.exited_s,
            len(lost),
            f"records were lost that both controls delivered; {len(arrived)} arrived",
        )


def _duplicates(trio):
    through = outcome.duplicates(trio.through)
    control = max(map(outcome.duplicates, trio.controls))
    if through > control + excuses.allowed(excuses.OF_DUPLICATES, trio):
        yield trio.through.exited_s, through, f"duplicates; a control made {control}"


def _order(trio):
    late = outcome.behind_successor(trio.through)
    control = max(len(outcome.behind_successor(each)) for each in trio.controls)
    if len(late) > control + excuses.allowed(excuses.OF_ORDER, trio, late):
        yield trio.through.exited_s, len(late), f"records were behind the successor's; a control had {control}"
