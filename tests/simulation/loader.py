"""A broker process that holds state. It publishes an image of all records that have arrived, and applies it in steps.

The order of the steps is that of Kafka's `BrokerMetadataPublisher.onMetadataUpdate`.
"""

from collections import deque

from tests.simulation.brokers import Node, Process
from tests.simulation.images import ACL, TOPIC, USER, parts_of

FETCH_INTERVALS_MS = (1, 20, 60)
"""Each process fetches at one of these intervals. The longer it is, the more writes share an image."""


class LoadingProcess(Process):
    """A process whose logs, ACLs and credentials follow its image one after the other.

    Attributes:
        images: those of the metadata log that the process reads.
        held: what it has applied, in the form of `parts_of`. Each step replaces the dict, so responses can keep it.
    """

    def __init__(self, node_id, clock, offset, started_at, images, random):
        super().__init__(node_id, clock, images.rounded_down(offset), started_at)
        self.images = images
        self.held = parts_of(self.image, node_id)
        self._random = random
        self._fetch_interval_ms = random.choice(FETCH_INTERVALS_MS)
        self._arriving = deque()
        self._steps = deque()
        self._pause_ms = 0.0
        self._turn = 0

    @property
    def image(self):
        return self.images.at(self._visible)

    def feed(self, offset, arrives_ms, apply_ms):
        """Fetches a batch. ``apply_ms`` is the longest pause before a step of the image that ends with this batch."""
        self._fetched_ms = max(self._fetched_ms, arrives_ms + -arrives_ms % self._fetch_interval_ms)
        self._arriving.append((self._fetched_ms, offset, apply_ms))
        self._clock.at(self._fetched_ms, self._publish)

    def lose_records(self, in_ms):
        while self._arriving and self._arriving[-1][0] > self._clock.now_ms + in_ms:
            self._arriving.pop()

    def catch_up(self, offset, in_ms):
        self._arriving.clear()
        self._steps.clear()
        self._turn += 1
        self._fetch_interval_ms = FETCH_INTERVALS_MS[0]
        self.held = parts_of(self.image, self.node_id)
        super().catch_up(offset, in_ms)

    def _publish(self):
        if not self.alive or self._effective < self._visible:
            return
        while self._arriving and self._arriving[0][0] <= self._clock.now_ms:
            _, offset, self._pause_ms = self._arriving.popleft()
            self._visible = max(self._visible, offset)
        if self._effective < self._visible:
            self._steps = deque(self._steps_to(parts_of(self.image, self.node_id)))
            self._pause()

    def _steps_to(self, wanted):
        """Yields each step as a key, and the parts that the broker holds of that object after the step."""
        held = self.held
        changed = [key for key in sorted(held.keys() | wanted.keys()) if held.get(key) != wanted.get(key)]
        self._random.shuffle(changed)
        replaced = {key for key in changed if key in held and _id_of(held[key]) != _id_of(wanted.get(key, {}))}
        topics = [key for key in changed if key[0] == TOPIC]
        yield from ((key, {}) for key in topics if key in replaced)
        for key in filter(wanted.__contains__, topics):
            led = {index: topic for index, topic in wanted[key].items() if topic.replicas[index][0] == self.node_id}
            yield key, led if key in replaced else held.get(key, {}) | led
        yield from ((key, wanted[key]) for key in topics if key in wanted)
        yield from ((key, wanted.get(key, {})) for key in changed if key[0] == USER)
        for key in (key for key in changed if key[0] == ACL):
            if key in replaced:
                yield key, {}
            if key in wanted:
                yield key, wanted[key]

    def _pause(self):
        self._clock.after(self._random.choice((0.1, 1.0)) * self._pause_ms, self._step, self._turn)

    def _step(self, turn):
        if not self.alive or turn != self._turn:
            return
        if self._steps:
            key, parts = self._steps.popleft()
            self.held = {each: its for each, its in (self.held | {key: parts}).items() if its}
            self._pause()
        else:
            self._effective = self._visible
            self._free_ms = self._clock.now_ms
            self._publish()


class LoadingNode(Node):
    """A node whose processes hold state."""

    def _new_process(self, offset, started_at):
        return LoadingProcess(self.node_id, self._clock, offset, started_at, self._log.images, self._random)


def _id_of(parts):
    return next((entry.id for entry in parts.values()), None)
