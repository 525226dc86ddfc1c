"""One process of a node: a replica, and a driver that follows the rules of `backend.raft.effects`.

Inputs that arrive during a sync are processed together after it and share the next one. After a crash, the callbacks of
the old process do nothing; the next process recovers from the disk.
"""

import math
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from tests.simulation.quorum.clients import Read, Write
from tests.simulation.quorum.disk import Disk
from tests.simulation.quorum.state_machine import StateMachine
from tidegate.backend.net.quorum.storage_effects import recovered_state, with_data
from tidegate.backend.raft.batches import SnapshotId
from tidegate.backend.raft.effects import (
    Append,
    DeleteBeforeSnapshot,
    Effects,
    InstallSnapshot,
    OutboundRequest,
    Persist,
    ReadConfirmed,
    Reply,
    Truncate,
    WriteElectionState,
    WriteSnapshotChunk,
)
from tidegate.backend.raft.interfaces import NotLeader
from tidegate.backend.raft.messages import FetchResponse, Request, Response
from tidegate.backend.raft.replica import Replica
from tidegate.backend.raft.settings import QuorumSettings

if TYPE_CHECKING:
    from tests.simulation.quorum.world import World

APPLIED_BYTES_MAX: Final = 1 << 39
"""No limit: all committed batches are applied at once."""


class LocalClock:
    """The monotonic clock of a node: fast or slow, and it may jump forward."""

    def __init__(self, rate: float, offset_ms: float) -> None:
        self.rate = rate
        self.offset_ms = offset_ms
        self._latest_ms = 0

    def read(self, now_ms: float) -> int:
        """The local time in ms."""
        self._latest_ms = max(self._latest_ms, int(now_ms * self.rate + self.offset_ms))
        return self._latest_ms


class Process:
    """A running node.

    Attributes:
        high_watermark: the last high watermark of the replica, -1 before the first.
        checked: the log below this offset has been compared with the committed batches.
        outstanding: requests of this node without a response: receiver and time of sending.
        asked: requests of other nodes that still need a response.
    """

    def __init__(self, world: "World", node_id: int, disk: Disk, clock: LocalClock, settings: QuorumSettings) -> None:
        self.world = world
        self.node_id = node_id
        self.disk = disk
        self.clock = clock
        self.settings = settings
        self.machine = StateMachine(world.writings)
        self.dead = False
        self.paused = False
        self.high_watermark = -1
        self.checked = 0
        self.led_epoch = -1
        self.outstanding: dict[int, tuple[int, float]] = {}
        self.asked: dict[int, tuple[Process, int, Request]] = {}
        self.writes: deque[Write] = deque()
        self._confirming: dict[int, Callable[[ReadConfirmed | None], None]] = {}
        self._reading: list[tuple[int, Read]] = []
        self._inbox: deque[tuple[Callable[..., Effects | None], tuple[Any, ...]]] = deque()
        self._busy = False
        self._late: Callable[[], None] | None = None
        self._tick_at = math.inf
        self._handles = 0
        self._snapshot_offset = 0
        self.replica = Replica(settings, recovered_state(disk), jitter=self._jitter, now_ms=self._now())

    @property
    def owes(self) -> int:
        """The number of requests and reads without a response."""
        return len(self.asked) + len(self._confirming)

    def start(self) -> None:
        self.give(self._started)

    def give(self, call: Callable[..., Effects | None], *args: Any) -> None:
        """Queue an input, and process it at once if possible."""
        if self.dead:
            return
        self._inbox.append((call, args))
        if not self._busy and not self.paused:
            self._work()

    def pause(self) -> None:
        """Suspend the process."""
        self.paused = True

    def wake(self) -> None:
        """Resume the process."""
        self.paused = False
        if self._late is not None:
            go_on, self._late = self._late, None
            go_on()
        elif not self._busy and not self.dead:
            self.give(self.tick)

    def receive(self, sender: "Process", correlation_id: int, request: Request) -> Effects | None:
        if sender.disk is not self.world.nodes[sender.node_id].disk:
            # Nobody replaces a disk so fast that requests of the old one are still under way.
            return None
        self._handles += 1
        self.asked[self._handles] = (sender, correlation_id, request)
        return self.world.ledger.received(self, self._handles, request, self._now())

    def respond(self, correlation_id: int, response: Response) -> Effects | None:
        """Receive a response; ignored if the request is no longer outstanding."""
        if self.outstanding.pop(correlation_id, None) is None:
            return None
        return self.replica.receive_response(correlation_id, response, self._now())

    def fail(self, correlation_id: int) -> Effects | None:
        """A request of this node has failed."""
        if self.outstanding.pop(correlation_id, None) is None:
            return None
        return self.replica.request_failed(correlation_id, self._now())

    def propose(self, write: Write) -> Effects | None:
        """Append a write of a client."""
        try:
            last_offset, effects = self.replica.propose([(write.encoded, write.records)], self._now())
        except NotLeader:
            self.world.clients.not_leader(write, self.replica.leader_id)
            return None
        write.placed(self.replica.leader_epoch, last_offset)
        self.writes.append(write)
        return effects

    def confirm(self, then: Callable[[ReadConfirmed | None], None]) -> Effects:
        """Request a confirmed high watermark for a read."""
        self._handles += 1
        self._confirming[self._handles] = then
        return self.replica.read_index(self._handles, self._now())

    def resign(self) -> Effects:
        """Resign as in a controlled shutdown."""
        return self.replica.resign(self._now())

    def read(self, high_watermark: int, read: Read) -> None:
        """Complete a read once the state has reached the confirmed high watermark."""
        if self.dead:
            return
        if self.machine.next_offset >= high_watermark:
            self.world.clients.answered(self, read)
        else:
            self._reading.append((high_watermark, read))

    def _started(self) -> Effects:
        return self.replica.start(self._now())

    def tick(self) -> Effects:
        self._tick_at = math.inf
        return self.replica.tick(self._now())

    def make_snapshot(self) -> None:
        """Start writing a snapshot of the current state, which takes some time."""
        snapshot_id, pieces = self.machine.snapshot(self.replica.history)
        if snapshot_id.end_offset > self._snapshot_offset:
            self._snapshot_offset = snapshot_id.end_offset
            world = self.world
            world.ledger.snapshot_written(self, snapshot_id, b"".join(pieces))
            world.clock.after(world.sync_ms(self.node_id) * 3, self.give, self._snapshot_written, snapshot_id, pieces)

    def _snapshot_written(self, snapshot_id: SnapshotId, pieces: list[bytes]) -> Effects:
        self.disk.write_snapshot(snapshot_id, pieces)
        self.disk.sync()
        return self.replica.snapshot_written(snapshot_id, self._now())

    def _work(self) -> None:
        """Process all queued inputs, and execute their joined effects."""
        self._busy = True
        effects: Effects | None = None
        while self._inbox:
            call, args = self._inbox.popleft()
            more = call(*args)
            if more is not None:
                effects = more if effects is None else effects.then(more)
        if effects is None:
            self._busy = False
        elif effects.persist:
            for what in effects.persist:
                self._persist(what)
            self._sync(effects)
        else:
            self._tell(effects)

    def _persist(self, what: Persist) -> None:
        disk = self.disk
        self.world.story.tell(self.world.clock.now_ms, self.node_id, "disk", what)
        match what:
            case Append(batches):
                self.world.ledger.appended(self, batches)
                disk.append(batches)
            case WriteElectionState(election):
                disk.write_election_state(election)
            case Truncate(end_offset):
                self.world.ledger.truncated(self, end_offset)
                disk.truncate(end_offset)
            case WriteSnapshotChunk(snapshot_id, position, piece):
                disk.write_snapshot_chunk(snapshot_id, position, piece)
            case InstallSnapshot(snapshot_id):
                self.world.ledger.installed(self, snapshot_id)
                disk.install_snapshot(snapshot_id)
            case DeleteBeforeSnapshot(snapshot_id):
                disk.delete_before_snapshot(snapshot_id)

    def _sync(self, effects: Effects) -> None:
        """Sync the disk; other effects and inputs wait for it."""
        self.world.sync_begins(self.node_id)
        self._wait_for_disk(self.world.sync_ms(self.node_id), lambda: self._synced(effects))

    def _synced(self, effects: Effects) -> None:
        self.disk.sync()
        self._tell(effects)

    def _wait_for_disk(self, for_ms: float, then: Callable[[], None]) -> None:
        """Go on after this time, or when the process is resumed."""

        def ready() -> None:
            if self.paused:
                self._late = then
            elif not self.dead:
                then()

        self.world.clock.after(for_ms, ready)

    def _tell(self, effects: Effects) -> None:
        world = self.world
        world.ledger.check(self, effects)
        for outgoing in effects.requests:
            self._send(outgoing)
        self._respond_from(0, effects)

    def _respond_from(self, place: int, effects: Effects) -> None:
        """Respond to requests one after the other; reading batches for them takes time."""
        batch_read_ms = self.world.weather.batch_read_ms
        while place < len(effects.replies):
            batches_read = self._reply(effects.replies[place])
            place += 1
            if batches_read and batch_read_ms:
                self._wait_for_disk(batches_read * batch_read_ms, partial(self._respond_from, place, effects))
                return
        self._notify(effects)

    def _notify(self, effects: Effects) -> None:
        """Tell the state machine and the clients, and process the next inputs."""
        if effects.load_snapshot is not None:
            self._load(effects.load_snapshot)
        if self.writes and self.writes[0].leader_epoch != self.replica.leader_epoch:
            self._forget_writes()
        if effects.high_watermark is not None:
            self._apply(effects.high_watermark)
        for told in effects.reads:
            self._confirming.pop(told.handle)(told if isinstance(told, ReadConfirmed) else None)
        self._plan_tick()
        self._busy = False
        if self._inbox:
            self._work()

    def _send(self, outgoing: OutboundRequest) -> None:
        world = self.world
        correlation_id = outgoing.correlation_id
        self.outstanding[correlation_id] = (outgoing.to, world.clock.now_ms)
        world.story.tell(world.clock.now_ms, self.node_id, "sends", outgoing)
        if not world.network.send(
            self.node_id, outgoing.to, world.deliver, self, outgoing.to, correlation_id, outgoing.request
        ):
            world.count("lost")
            if world.random.random() < world.weather.fail_fast:
                world.clock.after(1, self.give, self.fail, correlation_id)

    def _reply(self, reply: Reply) -> int:
        """Respond to a request; returns the number of batches read from the log for it."""
        world = self.world
        sender, correlation_id, _ = self.asked.pop(reply.handle)
        response: Response | None = reply.response
        if reply.read is not None:
            response = with_data(self.disk, reply.response, reply.read)
        if response is None:
            # A snapshot was installed in the same step. The response is lost, and the sender retries.
            return 0
        world.story.tell(world.clock.now_ms, self.node_id, "responds", (sender.node_id, response))
        world.network.send(self.node_id, sender.node_id, sender.give, sender.respond, correlation_id, response)
        return len(response.batches) if isinstance(response, FetchResponse) else 0

    def _load(self, snapshot_id: SnapshotId) -> None:
        size = self.disk.snapshot_size(snapshot_id)
        assert size is not None, f"{snapshot_id} has to be loaded but does not exist"
        content = self.disk.read_snapshot(snapshot_id, 0, size)
        self.world.ledger.loaded(self, snapshot_id, content)
        self.machine.load(content)
        self._snapshot_offset = snapshot_id.end_offset

    def _apply(self, high_watermark: int) -> None:
        world, machine = self.world, self.machine
        self.high_watermark = high_watermark
        self.disk.write_high_watermark(high_watermark)
        for batch in self.disk.read(machine.next_offset, high_watermark, APPLIED_BYTES_MAX):
            world.ledger.applied(self, batch)
            machine.apply(batch)
        writes = self.writes
        while writes and writes[0].last_offset < high_watermark:
            world.clients.committed(self, writes.popleft())
        if self._reading:
            for wanted, read in self._reading:
                if wanted <= machine.next_offset:
                    world.clients.answered(self, read)
            self._reading = [waiting for waiting in self._reading if waiting[0] > machine.next_offset]
        if machine.next_offset - self._snapshot_offset >= world.weather.snapshot_records and world.snapshot_is_due():
            self.make_snapshot()

    def _forget_writes(self) -> None:
        """Drop the pending writes of earlier epochs, whose result is unknown."""
        epoch = self.replica.leader_epoch
        self.writes = deque(write for write in self.writes if write.leader_epoch == epoch)

    def _plan_tick(self) -> None:
        clock = self.world.clock
        wait_ms = max((self.replica.deadline_ms - self._now()) / self.clock.rate, 1.0)
        at_ms = clock.now_ms + min(wait_ms, 60_000.0)
        if at_ms < self._tick_at - 0.5:
            self._tick_at = at_ms
            clock.at(at_ms, self._time_to_tick)

    def _time_to_tick(self) -> None:
        if self.dead or self.world.clock.now_ms < self._tick_at - 0.001:
            return
        self._tick_at = math.inf
        if self.replica.deadline_ms <= self._now():
            self.give(self.tick)
        else:
            self._plan_tick()

    def _jitter(self) -> float:
        fixed = self.world.jitter.get(self.node_id)
        return self.world.random.random() if fixed is None else fixed

    def _now(self) -> int:
        return self.clock.read(self.world.clock.now_ms)
