"""Simulated brokers: their metadata image lags behind the log, and a restart may set it back."""

from collections import deque
from collections.abc import Callable
from enum import Enum, auto
from random import Random
from typing import TYPE_CHECKING

from tests.simulation.clock import Clock
from tests.simulation.metadata_log import MetadataLog

if TYPE_CHECKING:
    from tests.simulation.links import Link

Span = tuple[float, float]


class Listener(Enum):
    """What the sidecar finds when it connects to a broker that is running."""

    OPEN = auto()
    UNREACHABLE = auto()
    REFUSING = auto()
    """The broker refuses the sidecar's own login, but accepts the logins of clients."""


class Process:
    """One incarnation of a broker. Its image is computed on demand from the records that it has fetched.

    Attributes:
        alive: it responds.
        started_at: the last offset that was committed before it started.
        names_from: with an image below this offset its Metadata responses list no broker.
        links: the connections that it has accepted.
        held: the objects that it has applied. Only a `LoadingProcess` has any.
    """

    def __init__(self, node_id: int, clock: Clock, offset: int, started_at: int = -1) -> None:
        self.node_id = node_id
        self.alive = True
        self.started_at = started_at
        self.names_from = -1
        self.links: list[Link] = []
        self.held: dict = {}
        self._clock = clock
        self._visible = offset
        self._effective = offset
        self._showing: deque[tuple[float, int]] = deque()
        self._applying: deque[tuple[float, int]] = deque()
        self._fetched_ms = 0.0
        self._free_ms = 0.0

    @property
    def visible(self) -> int:
        """The offset of the image, which ApiVersions reports and reads show."""
        while self._showing and self._showing[0][0] <= self._clock.now_ms:
            self._visible = self._showing.popleft()[1]
        return self._visible

    @property
    def effective(self) -> int:
        """The offset up to which configs, quotas, ACLs and credentials are effective."""
        while self._applying and self._applying[0][0] <= self._clock.now_ms:
            self._effective = self._applying.popleft()[1]
        return self._effective

    @property
    def applied_ms(self) -> float:
        """When all records that are committed so far are effective."""
        return self._free_ms

    def feed(self, offset: int, arrives_ms: float, apply_ms: float) -> None:
        """Fetches a record; the loader applies one batch after the other."""
        self._fetched_ms = max(self._fetched_ms, arrives_ms)
        starts_ms = max(self._fetched_ms, self._free_ms)
        self._free_ms = starts_ms + apply_ms
        self._showing.append((starts_ms, offset))
        self._applying.append((self._free_ms, offset))

    def lose_records(self, in_ms: float) -> None:
        """The records that it does not show within ``in_ms`` arrive only with a later record, or with `catch_up`."""
        while self._showing and self._showing[-1][0] > self._clock.now_ms + in_ms:
            self._showing.pop()
            self._applying.pop()

    def catch_up(self, offset: int, in_ms: float) -> None:
        """Replaces all planned records: everything up to ``offset`` arrives ``in_ms`` from now."""
        self._effective = self.visible
        self._showing.clear()
        self._applying.clear()
        self._fetched_ms = self._free_ms = 0.0
        if offset > self._visible:
            self.feed(offset, self._clock.now_ms + in_ms, 1.0)


class Node:
    """One node id of the cluster: at most one process at a time, at one address.

    Attributes:
        process: None while it is down.
        address: counts how often the node has changed its address.
        fenced: whether it is fenced while it starts.
        slow_ms: by how much all its responses are delayed.
    """

    def __init__(
        self,
        node_id: int,
        clock: Clock,
        random: Random,
        log: MetadataLog,
        *,
        lag: Span,
        apply: Span,
        fenced: bool = False,
    ) -> None:
        self.node_id = node_id
        self.address = 0
        self.slow_ms = 0.0
        self.fenced = fenced
        self.listener = Listener.OPEN
        self._clock = clock
        self._random = random
        self._log = log
        self._lag = lag
        self._apply = apply
        self._steady_ms = random.uniform(*lag) if random.random() < 0.5 else None
        self._paused_until_ms = 0.0
        self.process: Process | None = self._new_process(log.committed, -1)

    def _new_process(self, offset: int, started_at: int) -> Process:
        return Process(self.node_id, self._clock, offset, started_at)

    def committed(self, offset: int) -> None:
        """A record was committed: it arrives after the lag."""
        if self.process is not None:
            lag_ms = self._random.uniform(*self._lag) if self._steady_ms is None else self._steady_ms
            arrives_ms = max(self._clock.now_ms + lag_ms, self._paused_until_ms)
            self.process.feed(offset, arrives_ms, self._random.uniform(*self._apply))

    def pause(self, duration_ms: float) -> None:
        """The broker fetches no records for a while."""
        self._paused_until_ms = self._clock.now_ms + duration_ms

    def die(self, ends: Callable[["Link"], None]) -> None:
        """Kills the process; its responses may still be in flight."""
        if self.process is not None:
            process, self.process = self.process, None
            process.alive = False
            for link in process.links:
                ends(link)

    def start(self, offset: int, replay_ms: float) -> None:
        """Starts a new process with an image at ``offset``, which then replays the rest of the log."""
        if self.process is None:
            self.process = self._new_process(offset, self._log.committed)
            if self.fenced:
                self.process.names_from = self._log.committed
            if self.process.visible < self._log.committed:
                apply_ms = self._random.uniform(*self._apply)
                self.process.feed(self._log.committed, self._clock.now_ms + replay_ms, apply_ms)

    def heal(self) -> None:
        """Ends all faults: from now on the lag is small."""
        self._lag, self._apply, self._steady_ms, self._paused_until_ms = (0, 2), (0, 1), None, 0.0
        self.slow_ms = 0.0
        self.listener = Listener.OPEN
        if self.process is None:
            self.start(self._log.committed, 0.0)
        else:
            self.process.catch_up(self._log.committed, 1.0)
