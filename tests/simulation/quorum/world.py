"""The simulated cluster: nodes with disks and clocks, a network, clients, invariants, and a virtual clock.

There are no faults by default. `chaos` and the scripts inject them with the methods of `World`.
"""

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from random import Random
from typing import Any, Final

from tests.simulation.clock import Clock
from tests.simulation.quorum.checked_disk import CheckedDisk
from tests.simulation.quorum.clients import Clients
from tests.simulation.quorum.disk import Disk
from tests.simulation.quorum.invariants import Requirements
from tests.simulation.quorum.network import Network
from tests.simulation.quorum.process import LocalClock, Process
from tests.simulation.quorum.state_machine import Writings
from tests.simulation.quorum.story import LINES_MAX, Story
from tests.simulation.quorum.weather import Weather
from tidegate.backend.raft.messages import UNLIMITED_BYTES, Request
from tidegate.backend.raft.settings import QuorumSettings

OBSERVERS_FROM: Final = 11
"""Node id of the first observer."""


@dataclass(slots=True)
class Node:
    """The parts of a node that survive a restart.

    Attributes:
        patience: the factor for its fetch timeout.
        slow_ms: the additional time of each sync.
        doomed: called when the next sync begins, to crash the node during the sync.
        down: the number of faults that keep the node down.
        stopped: the number of faults that keep its process suspended.
    """

    node_id: int
    disk: Disk
    clock: LocalClock
    patience: float = 1.0
    process: Process | None = None
    slow_ms: float = 0.0
    doomed: Callable[[], None] | None = None
    down: int = 0
    stopped: int = 0


class World:
    """The simulated cluster.

    Attributes:
        members: the ids of all nodes, voters first.
        counts: how often each event happened, to check that a simulation covers them.
        at_rest: whether the clients have stopped sending requests.
        well_since_ms: when the last fault ended.
        jitter: fixed instead of random numbers for the election timeouts of some nodes.
    """

    def __init__(self, weather: Weather, lines_max: int | None = LINES_MAX) -> None:
        self.weather = weather
        self.random = Random(f"world {weather.seed}")
        self.clock = Clock()
        self.story = Story(lines_max)
        self.counts: Counter[str] = Counter()
        self.network = Network(
            self.clock,
            Random(f"network {weather.seed}"),
            delay_ms=weather.delay_ms,
            loss=weather.loss,
            duplicates=weather.duplicates,
            stragglers=weather.stragglers,
            stalls=weather.stalls,
        )
        self.writings = Writings()
        self.voters = list(range(1, weather.voters + 1))
        self.members = self.voters + list(range(OBSERVERS_FROM, OBSERVERS_FROM + weather.observers))
        self.jitter: dict[int, float] = {}
        self.ledger = Requirements(self)
        self.clients = Clients(self, Random(f"clients {weather.seed}"))
        self.at_rest = False
        self.well_since_ms = 0.0
        self._sync_low, high = weather.sync_ms
        self._sync_width = high - self._sync_low
        self.nodes: dict[int, Node] = {}
        for node_id in self.members:
            clock = LocalClock(self.random.uniform(*weather.rates), self.random.uniform(0, 100_000))
            patience = 3.0 if weather.uneven and self.random.random() < 0.5 else 1.0
            self.nodes[node_id] = Node(node_id, self._disk(), clock, patience)
        for node_id in self.members:
            self._start(node_id)

    def tell(self, node_id: int, kind: str, what: Any) -> None:
        """Add an event to the history."""
        self.story.tell(self.clock.now_ms, node_id, kind, what)

    def count(self, name: str) -> None:
        """Count an event."""
        self.counts[name] += 1

    def run(self, for_ms: float) -> None:
        """Run the simulation for this time."""
        self.clock.run(self.clock.now_ms + for_ms)

    def run_until(self, reached: Callable[[], bool], limit_ms: float, step_ms: float = 50.0) -> bool:
        """Run the simulation until a condition holds; returns False if the time limit is reached."""
        end_ms = self.clock.now_ms + limit_ms
        while not reached():
            if self.clock.now_ms >= end_ms:
                return False
            self.run(min(step_ms, end_ms - self.clock.now_ms))
        return True

    def deliver(self, sender: Process, to: int, correlation_id: int, request: Request) -> None:
        """Deliver a request, if the receiver is running."""
        target = self.nodes[to].process
        if target is not None:
            target.give(target.receive, sender, correlation_id, request)
        elif self.random.random() < self.weather.fail_fast:
            sender.give(sender.fail, correlation_id)

    def sync_ms(self, node_id: int) -> float:
        """The duration of a sync."""
        return self._sync_low + self._sync_width * self.random.random() + self.nodes[node_id].slow_ms

    def sync_begins(self, node_id: int) -> None:
        """A node begins a sync, so that a crash can lose data."""
        node = self.nodes[node_id]
        if node.doomed is not None:
            doom, node.doomed = node.doomed, None
            self.clock.after(0, doom)

    def snapshot_is_due(self) -> bool:
        """Whether a node should write a snapshot now."""
        return self.random.random() < 0.3

    @property
    def leader(self) -> Process | None:
        """The leader of the latest epoch that has one."""
        leading = [process for process in self.processes if process.replica.leader_id == process.node_id]
        return max(leading, key=lambda process: process.replica.leader_epoch, default=None)

    @property
    def deposed(self) -> list[int]:
        """Leaders that have not noticed a later epoch, where stale reads are most likely."""
        leader = self.leader
        return [
            process.node_id
            for process in self.processes
            if process is not leader and process.replica.leader_id == process.node_id
        ]

    @property
    def processes(self) -> list[Process]:
        """The running processes in order of their node ids."""
        return [node.process for node in self.nodes.values() if node.process is not None]

    def all_caught_up(self) -> bool:
        """Whether all nodes follow one leader, and have applied its complete log."""
        leader = self.leader
        if leader is None or len(self.processes) < len(self.members):
            return False
        end, epoch = leader.replica.log_end_offset, leader.replica.leader_epoch
        return all(
            process.replica.leader_epoch == epoch
            and process.replica.leader_id == leader.node_id
            and process.high_watermark == end
            and process.machine.next_offset == end
            for process in self.processes
        )

    def crash(self, node_id: int) -> None:
        """Crash a node; data that was not synced is lost completely or in part."""
        node = self.nodes[node_id]
        node.down += 1
        if node.process is None:
            return
        process, node.process = node.process, None
        process.dead = True
        lost = node.disk.crash(self.random)
        self.count("crashes")
        if lost.changes:
            self.count("crashes that lost something")
        if lost.is_torn:
            self.count("torn tails")
        if lost.pages:
            self.count("pages lost before a later one")
        in_part = ", one of them in part" if lost.is_torn else ""
        self.tell(node_id, "crashes", f"{lost.changes} disk operations are lost{in_part}")
        for other in self.processes:
            for correlation_id, (to, _) in list(other.outstanding.items()):
                if to == node_id and self.random.random() < self.weather.fail_fast:
                    self.clock.after(self.random.uniform(1, 20), other.give, other.fail, correlation_id)

    def restart(self, node_id: int) -> None:
        """Undo one `crash`."""
        node = self.nodes[node_id]
        node.down -= 1
        if not node.down:
            self._start(node_id)

    def lose_disk(self, node_id: int) -> None:
        """Give a node that is down an empty disk."""
        self.tell(node_id, "loses", "its disk")
        self.count("lost disks")
        self.nodes[node_id].disk = self._disk()
        self.ledger.lost_disk(node_id)

    def pause(self, node_id: int) -> None:
        """Suspend the process of a node, also a restarted one."""
        node = self.nodes[node_id]
        node.stopped += 1
        self.tell(node_id, "pauses", "")
        if node.process is not None:
            node.process.pause()

    def wake(self, node_id: int) -> None:
        """Undo one `pause`."""
        node = self.nodes[node_id]
        node.stopped -= 1
        if not node.stopped and node.process is not None:
            self.tell(node_id, "wakes", "")
            node.process.wake()

    def isolate(self, node_id: int, *, receives: bool = False, sends: bool = False) -> Callable[[], None]:
        """Disconnect a node from all others, in one or both directions; returns a function that undoes it."""
        others = [other for other in self.members if other != node_id]
        pairs = [] if sends else [(node_id, other) for other in others]
        pairs += [] if receives else [(other, node_id) for other in others]
        return self.cut(pairs)

    def cut(self, pairs: list[tuple[int, int]]) -> Callable[[], None]:
        """Drop all messages from the first to the second node of each pair; returns a function that undoes it."""
        for source, target in pairs:
            self.network.cut(source, target)
        self.tell(0, "cuts", ", ".join(f"{source} to {target}" for source, target in pairs))

        def join() -> None:
            self.tell(0, "joins", ", ".join(f"{source} to {target}" for source, target in pairs))
            for source, target in pairs:
                self.network.join(source, target)
            self.well_since_ms = self.clock.now_ms

        return join

    def jump(self, node_id: int, by_ms: float) -> None:
        """Let the clock of a node jump; after a jump backwards it stands still until it has caught up."""
        self.tell(node_id, "jumps", f"by {by_ms:.0f} ms")
        node = self.nodes[node_id]
        node.clock.offset_ms += by_ms
        if node.process is not None:
            node.process.give(node.process.tick)

    def voted(self, node_id: int) -> None:
        """Sometimes crash a voter right after it has granted a vote."""
        if self.weather.vote_crashes and self.random.random() < self.weather.vote_crashes:
            self.clock.after(0, self.crash, node_id)
            self.clock.after(self.random.uniform(1, 30), self._return, node_id)

    def _return(self, node_id: int) -> None:
        if self.nodes[node_id].down:
            self.restart(node_id)

    def heal(self) -> None:
        """End all faults."""
        self.well_since_ms = self.clock.now_ms
        self.tell(0, "heals", "")
        self.network.heal()
        self._sync_low, self._sync_width = 0.2, 3.0
        for node in self.nodes.values():
            node.slow_ms = 0.0
            node.doomed = None
            node.down = node.stopped = 0
            if node.process is None:
                self._start(node.node_id)
            elif node.process.paused:
                node.process.wake()

    def _disk(self) -> Disk:
        if self.weather.product_disks:
            return CheckedDisk(self.weather.segment_batches, self.voters)
        return Disk(self.weather.segment_batches)

    def _start(self, node_id: int) -> None:
        weather, node = self.weather, self.nodes[node_id]
        settings = QuorumSettings(
            node_id=node_id,
            voters=tuple(self.voters),
            election_timeout_ms=weather.election_timeout_ms,
            fetch_timeout_ms=int(weather.fetch_timeout_ms * node.patience),
            fetch_max_bytes=weather.fetch_max_bytes if node_id in self.voters else UNLIMITED_BYTES,
            snapshot_max_bytes=weather.snapshot_max_bytes,
            retry_backoff_ms=weather.retry_backoff_ms,
        )
        self.tell(node_id, "starts", f"log {node.disk.log_start_offset}..{node.disk.log_end_offset}")
        node.process = process = Process(self, node_id, node.disk, node.clock, settings)
        if node.stopped:
            process.pause()
        process.start()
