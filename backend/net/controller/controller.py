"""Implements a KRaft controller. Every controller replays the metadata log. The controller on the quorum's leader node
is the active controller, which also processes metadata writes and broker registrations.

    replay the log ──> leader, and its epoch's first record is replayed ──> active: validate, propose, respond
         ^                                                                                 │
         └────────── no longer leader: drop all uncommitted changes ───────────────────────┘

`backend.metadata` validates a write against the image with all earlier writes, committed or not. The resulting records
are applied to that image before they are proposed, so that an invalid record is never committed. Writes do not wait for
the commit of earlier ones, only their responses do; so many writes share one fsync.

A request may create thousands of topics, and fencing a broker changes all of its partitions, a hundred thousand at
worst. Such changes are committed in several batches, with other work of the event loop in between; otherwise the quorum
would miss its timeouts and elect another leader. Writes wait meanwhile.

A broker's partitions move when its session expires or it shuts down, not when a new process of it registers. Kafka must
assume that such a process has lost records; these replicas have none. So a restart costs two records for each broker.
`restarts` has the rules for a restart of all brokers.
"""

import asyncio
import contextlib
import logging
import time
import uuid
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final, TypeAlias, final

from tidegate.backend.metadata.image.image import Image
from tidegate.backend.metadata.image.records import (
    Batch,
    BrokerFeature,
    FeatureLevelRecord,
    NoOpRecord,
    Record,
    RegisterBrokerRecord,
    Uuid,
)
from tidegate.backend.metadata.writes import registrations
from tidegate.backend.metadata.writes.dispatch import decide
from tidegate.backend.metadata.writes.elections import elect_preferred
from tidegate.backend.metadata.writes.tokens import expired_token_removals
from tidegate.backend.metadata.writes.write import WriteContext, WriteRequest, in_batches
from tidegate.backend.net.controller.active_controller import NotRegistered, Registration, StaleBrokerEpoch, WriteResult
from tidegate.backend.net.controller.attempts import Attempt, LateCopies
from tidegate.backend.net.controller.restarts import FullRestart, Shutdowns
from tidegate.backend.net.listener.security import NO_SECURITY, Security
from tidegate.backend.net.quorum.snapshots import SnapshotGenerator
from tidegate.backend.net.quorum.turns import in_turns
from tidegate.backend.raft.interfaces import Leader, NotLeader, QuorumState
from tidegate.codec.pausing import Pausing

log = logging.getLogger("tidegate.controller")

SESSION_TIMEOUT_MS: Final = 9000
"""Kafka's `broker.session.timeout.ms`: a broker without heartbeats for this long is fenced."""
SESSION_CHECKS_PER_TIMEOUT: Final = 20
"""How often sessions are checked within their timeout."""
TOKEN_CHECK_INTERVAL_MS: Final = 3_600_000
"""Kafka's `delegation.token.expiry.check.interval.ms`: how often expired delegation tokens are removed."""
FETCH_RECORDS_MAX: Final = 1000
UNFENCE_WAIT_S: Final = 1.0
"""How long a heartbeat's response waits for the unfencing. The broker must go on sending heartbeats meanwhile."""

_BrokerChange: TypeAlias = Callable[[Image, int], Iterator[Record | None]]


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class TopicDefaults:
    """The defaults for new topics."""

    num_partitions: int = 1
    replication_factor: int = 1

    @property
    def static_configs(self) -> dict[str, str]:
        """Return these defaults under the names of Kafka's broker configurations, such as `num.partitions`."""
        return {
            "num.partitions": str(self.num_partitions),
            "default.replication.factor": str(self.replication_factor),
            "auto.create.topics.enable": "false",
        }


@final
class Controller:
    """One controller of the quorum. To start the controller, run its `run` method in an asyncio task.

    The methods of `ActiveController` raise `NotLeader` unless this controller is active.

    They also raise `NotLeader` if their `attempt` is late, so that a broker which still waits repeats its request.

    Args:
        leader: The log of its replica.
        features: The supported features. A new cluster starts with their maximum levels, as after
            `kafka-storage format`.
        shutdown_grace_ms: How long a broker that shuts down keeps its leaderships, in case all others shut down too.
    """

    def __init__(
        self,
        leader: Leader[Batch, Image],
        cluster_id: str,
        defaults: TopicDefaults,
        features: Sequence[BrokerFeature],
        *,
        noop_interval_ms: int,
        security: Security = NO_SECURITY,
        session_timeout_ms: int = SESSION_TIMEOUT_MS,
        token_check_interval_ms: int = TOKEN_CHECK_INTERVAL_MS,
        shutdown_grace_ms: int = 0,
    ) -> None:
        self._leader = leader
        self._defaults = defaults
        self._features = features
        self._noop_interval_ms = noop_interval_ms
        self._security = security
        self._session_timeout_ms = session_timeout_ms
        self._token_check_interval_ms = token_check_interval_ms
        self._shutdowns = Shutdowns(shutdown_grace_ms)
        self._committed = Image.empty(cluster_id)
        self._snapshots = SnapshotGenerator(leader)
        self._active: _Active | None = None
        self._changing = asyncio.Lock()

    @property
    def image(self) -> Image:
        """The controller's metadata image. It includes uncommitted changes only while this controller is active."""
        return self._committed if self._active is None else self._active.image

    @property
    def is_active(self) -> bool:
        """Whether this is the active controller."""
        return self._active is not None

    async def run(self) -> None:
        """Run the controller until the task is cancelled. The controller replays the metadata log, and acts as the
        active controller whenever its node leads the quorum.
        """
        try:
            while True:
                await self._replay()
                await self._run_active()
        finally:
            await self._snapshots.close()

    async def write(self, request: WriteRequest, attempt: Attempt | None = None) -> WriteResult:
        """Validate a write, commit its records, and return the response.

        If the write changes nothing, the response waits only until earlier writes are committed.
        """
        context = WriteContext(
            now_ms=_now_ms(),
            new_uuid=new_uuid,
            num_partitions=self._defaults.num_partitions,
            replication_factor=self._defaults.replication_factor,
            controller_id=self._leader.leader_id,
            static_configs=self._defaults.static_configs,
            authorizer=self._security.authorizer,
            has_logins=self._security.has_logins,
            tokens=self._security.tokens,
        )
        active = self._require_active()
        # Writes get the lock in the order of their admission, so an admitted copy cannot follow its repetition.
        if not active.admit(request.broker_id, attempt):
            raise NotLeader
        async with self._changing:
            if self._active is not active:
                raise NotLeader
            result = await in_turns(decide(request, active.image, context))
            await self._propose_all(active, result.records)
            committed = self._commit(active, ())
        return WriteResult(response=result.response, offset=await committed)

    async def append(self, records: Sequence[Record]) -> int:
        """Commit records that do not come from a client's request, and return the offset of the last record.

        Raises:
            ReplayError: They cannot be applied; nothing is written.
            NotLeader: This controller is not active, or no longer.
        """
        return await self._commit(self._require_active(), records)

    async def register(self, registration: Registration, attempt: Attempt | None = None) -> int:
        """Register a broker that is starting, and return its broker epoch. A newly registered broker is fenced."""
        # The broker is alive, even if its request has to wait behind a long change.
        self._require_active().last_heartbeat_s[registration.broker_id] = _now_s()
        async with self._changing:
            active = self._require_active()
            is_admitted = active.admit(registration.broker_id, attempt)
            before = active.image.cluster.brokers.get(registration.broker_id)
            if before is not None and before.incarnation_id == registration.incarnation_id:
                # The same process repeats its request, because it has not received the response.
                await self._commit(active, ())
                return before.broker_epoch
            if not is_admitted:
                raise NotLeader
            if before is not None and before.fenced and before.broker_epoch > active.start_offset:
                # A broker that keeps failing during its start renews its session forever, but must not stay a leader.
                await self._propose_all(active, registrations.fence(active.image, registration.broker_id))
            record = registrations.register(
                active.image,
                broker_id=registration.broker_id,
                incarnation_id=registration.incarnation_id,
                end_points=registration.end_points,
                log_dir=registration.log_dir,
                features=registration.features,
            )
            committed = self._commit(active, [record])
            active.late_copies.record_registration(record.broker_id, record.broker_epoch)
            active.last_heartbeat_s[registration.broker_id] = _now_s()
        await committed
        return record.broker_epoch

    async def heartbeat(
        self,
        broker_id: int,
        broker_epoch: int,
        image_offset: int,
        *,
        shutting_down: bool,
        attempt: Attempt | None = None,
    ) -> bool:
        """Process a broker's heartbeat, and return whether the broker is fenced. See `ActiveController.heartbeat`."""
        active = self._require_active()
        broker = active.registration(broker_id, broker_epoch)
        if not active.admit(broker_id, attempt):
            raise NotLeader
        if shutting_down:
            await self._shut_down(active, broker)
        else:
            active.full_restart.record_heartbeat(broker)
            active.last_heartbeat_s[broker_id] = _now_s()
            if broker.fenced and image_offset >= broker_epoch:
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(UNFENCE_WAIT_S):
                        await self._change_broker(active, registrations.unfence, broker)
        return active.registration(broker_id, broker_epoch).fenced

    async def describe(self) -> QuorumState:
        """Ask a majority of the voters to confirm that this node is still the leader. Then return the state of the
        quorum.
        """
        return await self._leader.describe()

    # Standby

    async def _replay(self) -> None:
        """Replay the metadata log until this controller can become active. That is the case when its node leads the
        quorum, and a record of the current leader epoch has been replayed.
        """
        leader = self._leader
        while not (leader.leads and self._committed.highest_epoch == leader.leader_epoch):
            fetched = await leader.fetch(self._committed.highest_offset + 1, FETCH_RECORDS_MAX)
            if fetched.snapshot is not None:
                self._committed = fetched.snapshot.content
                self._snapshots.loaded(self._committed)
            # What this node has proposed itself was applied when it was committed.
            applied_offset = self._committed.highest_offset
            self._committed = self._committed.apply(
                *(batch for batch in fetched.batches if batch.base_offset > applied_offset)
            )
            self._snapshots.applied(self._committed)

    # Active

    async def _run_active(self) -> None:
        """Act as the active controller until this node loses the leadership of the quorum. Then discard all uncommitted
        changes.
        """
        epoch = self._leader.leader_epoch
        active = _Active(
            leader_epoch=epoch,
            start_offset=self._committed.highest_offset,
            image=self._committed,
            full_restart=FullRestart(self._committed),
            late_copies=LateCopies(epoch),
        )
        # Fenced brokers get a session too: they may still lead partitions, if the previous controller has failed during
        # their fencing or their restart.
        active.last_heartbeat_s = {broker.broker_id: _now_s() for broker in self._committed.cluster.registered()}
        log.info("controller is active in epoch %d at offset %d", epoch, self._committed.highest_offset)
        try:
            if not active.image.features:
                await self._commit(active, self._bootstrap_records())
            self._active = active
            tasks = [asyncio.ensure_future(self._fence_expired_sessions(active))]
            if self._noop_interval_ms:
                tasks.append(asyncio.ensure_future(self._write_noops(active)))
            if self._security.tokens is not None:
                tasks.append(asyncio.ensure_future(self._remove_expired_tokens(active)))
            lost = asyncio.ensure_future(self._leader.leadership_lost(epoch))
            try:
                done, _ = await asyncio.wait([lost, *tasks], return_when=asyncio.FIRST_COMPLETED)
                for task in done:
                    task.result()
            finally:
                for task in (lost, *tasks):
                    task.cancel()
                await asyncio.gather(lost, *tasks, return_exceptions=True)
        except NotLeader:
            pass
        finally:
            self._active = None
        log.info("controller has resigned in epoch %d at offset %d", epoch, self._committed.highest_offset)

    def _bootstrap_records(self) -> list[Record]:
        levels = [FeatureLevelRecord(name=f.name, feature_level=f.max_supported_version) for f in self._features]
        return [*levels, NoOpRecord()]

    async def _write_noops(self, active: "_Active") -> None:
        while True:
            await asyncio.sleep(self._noop_interval_ms / 1000)
            await self._commit(active, [NoOpRecord()])

    async def _fence_expired_sessions(self, active: "_Active") -> None:
        timeout_s = self._session_timeout_ms / 1000
        while True:
            before_s = _now_s()
            await asyncio.sleep(timeout_s / SESSION_CHECKS_PER_TIMEOUT)
            now_s = _now_s()
            if now_s - before_s > timeout_s / 2:
                # This process was suspended. Its brokers were suspended too, or their heartbeats are still unread.
                active.last_heartbeat_s = dict.fromkeys(active.last_heartbeat_s, now_s)
            for broker_id in list(active.last_heartbeat_s):
                # Looked up only now, because a broker may have come back while another one was being fenced.
                if now_s - active.last_heartbeat_s.get(broker_id, now_s) > timeout_s:
                    await self._expire_session(active, broker_id)

    async def _expire_session(self, active: "_Active", broker_id: int) -> None:
        del active.last_heartbeat_s[broker_id]
        if (broker := active.image.cluster.brokers.get(broker_id)) is not None:
            if not broker.fenced:
                log.warning("broker %d fenced: no heartbeat for %d ms", broker_id, self._session_timeout_ms)
            await self._change_broker(active, registrations.fence, broker)

    async def _shut_down(self, active: "_Active", broker: RegisterBrokerRecord) -> None:
        if await self._shutdowns.is_part_of_full_stop(broker.broker_id, active.image):
            # No broker remains to take over. If this controller keeps running, the session expires.
            active.full_restart = FullRestart(active.image)
            return
        if self._active is not active:
            raise NotLeader
        # Raises if a new process of the broker has registered meanwhile; its session must stay.
        active.registration(broker.broker_id, broker.broker_epoch)
        active.last_heartbeat_s.pop(broker.broker_id, None)
        await self._change_broker(active, registrations.fence, broker)

    async def _remove_expired_tokens(self, active: "_Active") -> None:
        while True:
            await asyncio.sleep(self._token_check_interval_ms / 1000)
            await self._commit(active, expired_token_removals(active.image, _now_ms()))

    def _require_active(self) -> "_Active":
        if self._active is None:
            raise NotLeader
        return self._active

    async def _change_broker(self, active: "_Active", change: _BrokerChange, broker: RegisterBrokerRecord) -> None:
        """Commit the records that fence or unfence a broker. The work finishes even if the caller is cancelled."""
        changing = asyncio.ensure_future(self._change_registered(active, change, broker))
        changing.add_done_callback(_retrieve_exception)
        await asyncio.shield(changing)

    async def _change_registered(self, active: "_Active", change: _BrokerChange, broker: RegisterBrokerRecord) -> None:
        async with self._changing:
            latest = active.image.cluster.brokers.get(broker.broker_id)
            if latest is None or latest.broker_epoch != broker.broker_epoch:
                # Meanwhile it was unregistered, or another process of it has registered.
                return
            await self._propose_all(active, change(active.image, broker.broker_id))
            await self._restore_leaders(active, broker.broker_id)
            committed = self._commit(active, ())
        await committed

    async def _restore_leaders(self, active: "_Active", changed_id: int) -> None:
        """After a restart of the whole cluster, make the restarted brokers the leaders of their partitions again.
        `FullRestart` decides which brokers these are.

        Call this after the broker `changed_id` was fenced or unfenced.
        """
        cluster = active.image.cluster
        if not cluster.alive():
            active.full_restart = FullRestart(active.image)
        elif not cluster.is_active(changed_id):
            active.full_restart.record_fencing(changed_id)
        if broker_ids := active.full_restart.take_due(active.image):
            await self._propose_all(active, elect_preferred(active.image, broker_ids))

    async def _propose_all(self, active: "_Active", records: Iterable[Record | None]) -> None:
        """Split `records` into batches, and ask the quorum to commit each batch. Yield to the event loop between the
        batches.
        """
        batches = in_batches(records)
        is_first = True
        while batch := await in_turns(_next_batch(batches)):
            if not is_first:
                await asyncio.sleep(0)
            is_first = False
            if not (self._leader.leads and self._leader.leader_epoch == active.leader_epoch):
                raise NotLeader
            self._propose(active, batch)

    def _commit(self, active: "_Active", records: Sequence[Record]) -> Awaitable[int]:
        """Ask the quorum to commit `records`. Return an awaitable that completes when these records and all earlier
        records are committed.

        The awaitable's result is the offset of the last record that has been proposed so far.
        """
        self._propose(active, records)
        return _offset_when_committed(active.last_commit, active.image.highest_offset)

    def _propose(self, active: "_Active", records: Sequence[Record]) -> None:
        """Apply `records` to the active controller's metadata image immediately, and ask the quorum to commit them. Do
        nothing if `records` is empty.
        """
        if records:
            batch = Batch(
                base_offset=active.image.highest_offset + 1,
                leader_epoch=active.leader_epoch,
                records=tuple(records),
            )
            image = active.image.apply(batch)
            done = self._leader.propose(batch)
            active.image = image
            active.last_commit = asyncio.ensure_future(self._publish_committed(done, image))
            active.last_commit.add_done_callback(_retrieve_exception)

    async def _publish_committed(self, done: Awaitable[None], image: Image) -> None:
        await done
        if image.highest_offset > self._committed.highest_offset:
            self._committed = image
            self._snapshots.applied(image)


@final
@dataclass(slots=True, kw_only=True)
class _Active:
    """The state of an active controller.

    Attributes:
        start_offset: The last offset of the log when it became active.
        image: The image with all uncommitted changes.
        full_restart: Begins with the activation, and again whenever the last broker stops.
        last_commit: Completes when the latest proposal is committed; None before the first.
        last_heartbeat_s: Event loop time of each broker's last heartbeat.
    """

    leader_epoch: int
    start_offset: int
    image: Image
    full_restart: FullRestart
    late_copies: LateCopies
    last_commit: "asyncio.Future[None] | None" = None
    last_heartbeat_s: dict[int, float] = field(default_factory=dict)

    def admit(self, broker_id: int, attempt: Attempt | None) -> bool:
        """Return whether the controller is allowed to process a request from the broker `broker_id`. `attempt`
        identifies this transmission of the request, and is used to detect outdated copies.

        If `attempt` is the broker's newest attempt so far, the controller also remembers it.

        The controller refuses a delayed copy of a request that the broker has abandoned.
        """
        return self.late_copies.admit(broker_id, attempt, self.image.highest_offset)

    def registration(self, broker_id: int, broker_epoch: int) -> RegisterBrokerRecord:
        """Return the record that registered this broker with this broker epoch.

        Raises:
            NotRegistered: There is none.
            StaleBrokerEpoch: There is a later one.
        """
        broker = self.image.cluster.brokers.get(broker_id)
        if broker is None:
            raise NotRegistered
        if broker.broker_epoch != broker_epoch:
            raise StaleBrokerEpoch
        return broker


def _next_batch(batches: Iterator[tuple[Record, ...]]) -> Pausing[tuple[Record, ...]]:
    """Return the next non-empty batch from `batches`, or an empty tuple if there is none.

    This generator yields at each empty batch, so that the event loop can run other work.
    """
    for batch in batches:
        if batch:
            return batch
        yield
    return ()


async def _offset_when_committed(last_commit: "asyncio.Future[None] | None", offset: int) -> int:
    if last_commit is not None:
        # Cancelling one caller must not cancel the others.
        await asyncio.shield(last_commit)
    return offset


def _retrieve_exception(last_commit: "asyncio.Future[None]") -> None:
    """Read the exception of the finished future `last_commit`, so that asyncio does not log "exception was never
    retrieved".

    This is needed for futures that nothing awaits, such as the commit of a NoOpRecord.
    """
    if not last_commit.cancelled():
        last_commit.exception()


def _now_s() -> float:
    return asyncio.get_running_loop().time()


def _now_ms() -> int:
    return time.time_ns() // 1_000_000


def new_uuid() -> Uuid:
    """Return a random UUID. It is never one of the UUIDs that Kafka reserves, such as the zero UUID."""
    return uuid.uuid4().bytes
