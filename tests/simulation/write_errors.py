"""How a simulated write ends: with success, or with one of the errors that Kafka returns."""

from random import Random

from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode

NOT_COMMITTED = -1
TIMEOUT_MS = (5, 200)
"""How long a broker waits for the controller before it responds with REQUEST_TIMED_OUT."""


class Writes:
    """The controller's side of writes."""

    def __init__(self, world):
        self._world = world
        self._random = Random(f"write errors {world.scenario.seed}")
        self._created = set()

    def execute(self, note, respond):
        """Calls ``respond`` with an error code, and with the offset of the change if that is committed by then."""
        world = self._world
        may_fail = not (world.healed or note.planned.recreates or note.planned.undoes)
        if note.planned.fails:
            # A topic is at least two records of one batch, so its first record is never the last of the log.
            world.log.after_all(lambda offset: respond(ErrorCode.TOPIC_ALREADY_EXISTS, offset - 1))
        elif note.planned.undoes and (note.client, note.object_name) not in self._created:
            self._refuse(note, respond)
        elif may_fail and self._random.random() < world.scenario.write_errors:
            self._random.choice((self._refuse, self._lose, self._commit_late, self._commit_late))(note, respond)
        else:
            world.log.append(lambda offset: self._succeed(note, respond, offset))

    def _succeed(self, note, respond, offset):
        world = self._world
        if note.planned.undoes:
            note.client.driver.checks.deleted[note.object_name] = offset
        else:
            self._created.add((note.client, note.object_name))
        if world.scenario.outage_follows_write and self._random.random() < 0.4:
            world.clock.after(self._random.uniform(0, 10), self._begin_outage)
        respond(ErrorCode.NONE, offset)

    def _begin_outage(self):
        world = self._world
        # When the sidecar finds a new log, all sessions end, and without a head the new ones lack the earlier writes.
        if world.healed or world.log.leader_id is None or world.generation:
            return
        # The guarantee does not hold where no position has ever moved.
        if not world.driver.observer.has_seen_progress:
            return
        world.log.hang(world.scenario.outage_ms)
        for node_id in world.members:
            process = world.nodes[node_id].process
            # A restarted broker finishes its replay. Otherwise its new position would never move either.
            if process is not None and process.visible >= process.started_at:
                process.lose_records(self._random.choice((0, 0, 20, 1000)))
            # The present clients may be stuck behind their next write.
            world.clock.after(self._random.uniform(0, 2 * world.scenario.election_ms), world.application.visit, node_id)

    def _refuse(self, note, respond):
        is_acl = note.planned.api_key is ApiKey.CREATE_ACLS
        respond(ErrorCode.CLUSTER_AUTHORIZATION_FAILED if is_acl else ErrorCode.POLICY_VIOLATION, NOT_COMMITTED)
        self._world.counts["writes refused"] += 1

    def _lose(self, _note, respond):
        self._world.clock.after(self._random.uniform(*TIMEOUT_MS), respond, ErrorCode.REQUEST_TIMED_OUT, NOT_COMMITTED)
        self._world.counts["writes lost"] += 1

    def _commit_late(self, note, respond):
        """The write times out, and is committed before or after its response."""
        world = self._world
        checks = world.driver.checks
        offset = NOT_COMMITTED

        def committed(at):
            nonlocal offset
            offset = at
            checks.offsets[note.object_name] = at

        def time_out():
            world.counts[f"writes committed {'after' if offset == NOT_COMMITTED else 'before'} their timeout"] += 1
            respond(ErrorCode.REQUEST_TIMED_OUT, offset)

        world.clock.after(self._random.uniform(*TIMEOUT_MS), world.log.append, committed)
        world.clock.after(self._random.uniform(*TIMEOUT_MS), time_out)
