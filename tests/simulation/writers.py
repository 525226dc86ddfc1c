"""Who writes what where brokers hold state: the sidecar's clients, and a stranger who bypasses the sidecar.

All of them use the same few names, so that objects come and go, and writes overlap.
"""

from dataclasses import replace
from functools import partial
from random import Random

from tests.simulation.changes import CONFIGS, Change
from tests.simulation.images import ACL, TOPIC, USER, Entry
from tests.simulation.requests import KEPT, RESET, WRITES, PlannedRequest
from tests.simulation.write_errors import NOT_COMMITTED, TIMEOUT_MS, Writes
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode

_DELETIONS = {TOPIC: ApiKey.DELETE_TOPICS, ACL: ApiKey.DELETE_ACLS, USER: ApiKey.ALTER_USER_SCRAM_CREDENTIALS}
_CREATIONS = {TOPIC: ApiKey.CREATE_TOPICS, ACL: ApiKey.CREATE_ACLS, USER: ApiKey.ALTER_USER_SCRAM_CREDENTIALS}
_SALT = b"the salt that is kept"
_METADATA_TOPICS = (
    *[((RESET,), False)] * 30,
    *[((RESET,), True)] * 3,
    ((RESET, KEPT), False),
    ((KEPT,), False),
    ((), True),
    (None, True),
)
"""The values of `PlannedRequest.topics` and `PlannedRequest.missing` while clients reset a topic."""


class Writers(Writes):
    """Draws the writes, and takes them to the `Controller`.

    Attributes:
        before_write: called once, just before the controller gets the next successful write of a client.
    """

    def __init__(self, world):
        super().__init__(world)
        self._random = random = Random(f"writers {world.scenario.seed}")
        self._kinds = random.choice(((TOPIC,), (TOPIC,), (ACL,), (USER,), (TOPIC, TOPIC, ACL, USER)))
        if world.scenario.resets_topics:
            self._kinds = (TOPIC,)
        self._names = "abcdef"[: world.scenario.names]
        self._salts = 0
        self.before_write = []

    def first_image(self):
        """Draws the objects that exist from the beginning."""
        random = self._random
        node_ids = range(1, self._world.scenario.brokers + 1)
        entries = {TOPIC: Entry(0, (self._place(node_ids),)), ACL: Entry(0), USER: Entry(0, salt=_SALT)}
        return {(kind, name): entries[kind] for kind in entries for name in self._names if random.random() < 0.4}

    def start(self):
        """Plans the writes that the stranger makes at random times."""
        scenario = self._world.scenario
        for _ in range(round(scenario.strangers * scenario.requests)):
            self._world.clock.after(self._random.uniform(0, scenario.duration_ms), self._write_as_stranger)

    def varied(self, planned):
        """Returns a `Change` in place of every write, and of some other requests."""
        if planned.change is not None or planned.api_key is ApiKey.ALTER_CONFIGS:
            return planned
        is_lookup = planned.api_key in (ApiKey.METADATA, ApiKey.DESCRIBE_ACLS)
        if is_lookup and self._world.scenario.resets_topics and not self._world.healed:
            topics, missing = self._random.choice(_METADATA_TOPICS)
            return replace(planned, api_key=ApiKey.METADATA, may_create=True, topics=topics, missing=missing)
        if planned.api_key not in WRITES and (self._world.healed or self._random.random() < 0.6):
            return planned
        change = self._draw()
        return PlannedRequest(api_key=change.api_key, change=change)

    def execute(self, note, respond):
        world, random = self._world, self._random
        change = note.planned.change
        if change is None:
            super().execute(note, respond)
        elif world.healed:
            self._write(change, partial(self._acknowledge, note, respond))
        elif random.random() < world.scenario.write_errors:
            random.choice((self._refuse, self._lose, self._commit_late, self._commit_late))(note, respond)
        elif random.random() < world.scenario.lost_responses:
            self._write(change, lambda _: self._lose_response(note))
        else:
            while self.before_write:
                self.before_write.pop()()
            if random.random() < world.scenario.strangers:
                self._overtake(change)
            self._write(change, partial(self._acknowledge, note, respond))

    def _draw(self):
        random, log = self._random, self._world.log
        kind = random.choice(self._kinds)
        names = random.sample(self._names, min(random.choice((1, 1, 1, 2, 3)), len(self._names)))
        old = log.images.at(log.committed).get((kind, names[0]))
        if random.random() < (0.1 if old is None else 0.4):
            return self._deletion(kind, names)
        if kind == TOPIC and old is not None and random.random() < 0.3:
            count = len(old.replicas) + random.choice((0, 1, 1, 2))
            return Change(api_key=ApiKey.CREATE_PARTITIONS, names=tuple(names), partitions=count)
        return self._creation(kind, names)

    def _creation(self, kind, names):
        random = self._random
        self._salts += 1
        return Change(
            api_key=_CREATIONS[kind],
            names=tuple(names),
            partitions=random.choice((1, 1, 2, 3)),
            configs=random.choice((0, 0, 1, len(CONFIGS))),
            salt=random.choice((_SALT, b"salt %d" % self._salts)),
            is_new_version=random.random() < 0.7,
        )

    def _deletion(self, kind, names):
        return Change(api_key=_DELETIONS[kind], names=tuple(names), is_new_version=self._random.random() < 0.7)

    def _place(self, node_ids):
        return tuple(self._random.sample(node_ids, self._random.randint(1, len(node_ids))))

    def _write(self, change, then=lambda _: None):
        world = self._world
        world.log.write(change, lambda: self._place(world.unfenced), then)

    def _write_as_stranger(self):
        if not self._world.healed:
            self._world.counts["writes of a stranger"] += 1
            self._write(self._draw())

    def _overtake(self, change):
        """Lets the stranger write one of the same names just ahead of a client, with as few records as possible."""
        kind, name = self._random.choice(change.keys)
        creation = replace(self._creation(kind, [name]), partitions=1, configs=0)
        deletion = self._deletion(kind, [name])
        sequences = [deletion], [deletion], [creation], [creation, deletion], [deletion, creation]
        for each in self._random.choice(sequences):
            self._world.counts["writes of a stranger"] += 1
            self._write(each)

    def _acknowledge(self, note, respond, result):
        world = self._world
        note.result = result
        world.counts["writes with records" if result.records else "writes without records"] += 1
        codes = list(result.codes.values())
        offset = max(result.offsets.values(), default=NOT_COMMITTED)
        if set(codes) == {ErrorCode.TOPIC_ALREADY_EXISTS}:
            # No image ends inside a topic's batch, so a session that requires the last record but one gets the topic.
            offset -= 1
        respond(min(codes), offset)

    def _lose_response(self, note):
        """Breaks the writer's connection. The writer repeats its request on a new connection."""
        self._world.counts["responses to writes lost"] += 1
        note.client.break_upstream()
        self._world.clock.after(self._random.uniform(0, 30), self._world.application.repeat, note.planned)

    def _commit_late(self, note, respond):
        if note.planned.change is None:
            super()._commit_late(note, respond)
            return
        world = self._world
        offsets = [NOT_COMMITTED]

        def committed(result):
            offsets.extend(result.offsets[key] for key in result.changed)

        world.clock.after(self._random.uniform(*TIMEOUT_MS), self._write, note.planned.change, committed)
        world.clock.after(self._random.uniform(*TIMEOUT_MS), lambda: respond(ErrorCode.REQUEST_TIMED_OUT, max(offsets)))
