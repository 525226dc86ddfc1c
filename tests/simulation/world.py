"""The simulation of one seed: a cluster, a network, clients and a sidecar under a virtual clock, with faults."""

from collections import Counter
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from random import Random
from typing import Any

from tests.simulation import deletion_invariants, invariants
from tests.simulation.application import Application, Plan
from tests.simulation.brokers import Node, Process
from tests.simulation.clock import Clock
from tests.simulation.controller import Controller
from tests.simulation.driver import Driver
from tests.simulation.faults import Faults
from tests.simulation.links import Network, Then, Work
from tests.simulation.listing_faults import ListingFaults
from tests.simulation.loader import LoadingNode
from tests.simulation.metadata_log import FETCHED_MS_MAX, CommitHistory, MetadataLog
from tests.simulation.registrations import Registrations
from tests.simulation.requests import WRITES, BrokerResponse, Note, PlannedRequest, Seen, note_of
from tests.simulation.scenario import scenario_of
from tests.simulation.trace import Trace
from tests.simulation.write_errors import Writes
from tests.simulation.writers import Writers
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.consistency_state import ConsistencyState
from tidegate.codec.error_codes import ErrorCode
from tidegate.sidecar.core.cluster.events import Address, ClusterDescribed
from tidegate.sidecar.core.cluster.head import LEASE_MS
from tidegate.sidecar.core.cluster.ids import NEVER, UNKNOWN_OFFSET, NodeId, Offset
from tidegate.sidecar.core.cluster.probes.settings import IDLE_HEAD_MS, ProbeSettings
from tidegate.sidecar.core.exchanges.actions import TokenRefusal
from tidegate.sidecar.core.exchanges.consistency_state import Rejection
from tidegate.sidecar.core.exchanges.events import TokenRequested
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.routing.settings import Barrier, GateSettings
from tidegate.sidecar.core.sidecar import Sidecar

SETTLE_MS = 300.0
UNKNOWN_EPOCH = -1
NOOP_HEALED_MS = 40.0


class World:
    """All parts of the simulation.

    Attributes:
        generation: counts the metadata logs; what was seen of an earlier one means nothing.
        reloads: the settings change during the run.
        registrations: the brokers that the present log lists.
        commits: when each offset was committed.
        disturbed_ms: when a broker, a connection or the sidecar last had a fault, or recovered from it.
        healed: all faults have ended.
        log_replaced: the log was replaced, and the sidecar has not detected it yet.
        counts: how often each thing happened, to assert that everything does.
    """

    log_class = MetadataLog

    def __init__(self, seed: int, **changes: Any) -> None:
        self.scenario = scenario = replace(scenario_of(seed), **changes)
        self.random = Random(f"world {seed}")
        self.state_random = Random(f"states {seed}")
        self.login_random = Random(f"world logins {seed}")
        self.answer_random = Random(f"world answers {seed}")
        self.clock = Clock()
        self.trace = Trace()
        self.counts: Counter[str] = Counter()
        if scenario.has_state:
            self.writes = Writers(self)
            self.log = Controller(self.clock, self.random, self.writes.first_image())
        else:
            self.writes = Writes(self)
            self.log = self.log_class(self.clock, self.random)
        self.network = Network(
            self.clock,
            self.random,
            delay_ms=scenario.delay_ms,
            notice_ms=scenario.notice_ms,
            response_delay_ms=scenario.response_delay_ms,
        )
        self.nodes: dict[int, Node] = {}
        self.members: list[int] = []
        self.fenced: set[int] = set()
        for node_id in range(1, scenario.brokers + 1):
            self.join(node_id)
        self.disturbed_ms = 0.0
        self.commits: list[tuple[float, int]] = [(self.clock.now_ms, self.log.committed)]
        self.generation = 0
        self._sessions: dict[str, object] = {}
        self.reloads = False
        self._forwarding: dict[Process, list[Callable[[], None]]] = {}
        self._creating: Counter[Process] = Counter()
        self.log_replaced = False
        self.refused = scenario.refused != "never"
        self.cluster_id = "cluster-0"
        self.registrations = Registrations(self.cluster_id, self._listed())
        self.driver = Driver(self, self._sidecar())
        self._faults = ListingFaults(self) if scenario.has_state else Faults(self)
        self.log.on_commit.append(self._committed)
        self._seen: dict[str, Seen] = {}
        self.application = Application(self)
        self._replaced_cluster_id = ""
        self._replaced_seq = NEVER
        self._slow: list[Callable[[], None]] = []
        self.healed = False
        self._noop_ms = scenario.noop_ms

    def _sidecar(self) -> Sidecar:
        scenario = self.scenario
        return Sidecar(
            GateSettings(
                level=scenario.level,
                wait_timeout_ms=scenario.wait_timeout_ms,
                busy_timeout_ms=scenario.busy_timeout_ms,
                stall_limit_ms=scenario.stall_limit_ms,
                on_timeout=scenario.on_timeout,
                write_barrier=scenario.write_barrier,
                held_requests_max=scenario.held_requests_max,
            ),
            probe_settings=ProbeSettings(
                idle_interval_ms=scenario.idle_interval_ms,
                min_interval_ms=scenario.min_interval_ms,
                timeout_ms=scenario.probe_timeout_ms,
                election_ms=scenario.election_ms,
            ),
            sessions_max=scenario.sessions_max,
            session_idle_ms=scenario.session_idle_ms,
        )

    # The run

    def run(self) -> None:
        """Runs the seed's faults and requests, ends the faults, and waits for all responses.

        Raises:
            Violation: an invariant does not hold.
        """
        try:
            self._start()
            self.clock.run(self.clock.now_ms + self.scenario.duration_ms)
            self._heal()
            self._settle()
        except Exception as error:
            error.add_note(f"{self.scenario}\n\n{self.trace}")
            raise

    def _start(self) -> None:
        scenario, random, clock = self.scenario, self.random, self.clock
        self.describe()
        if self._noop_ms is not None:
            clock.after(random.uniform(0, self._noop_ms), self._noop)
        self.application.start()
        if scenario.has_state:
            self.writes.start()
        if scenario.slow_ms and 2 in self.nodes:
            share = random.choice((0.0, random.random()))
            clock.after(share * scenario.duration_ms / 2, setattr, self.nodes[2], "slow_ms", scenario.slow_ms)
        if self.refused and scenario.refused == "until":
            clock.after(scenario.duration_ms / 2, self._grant)
        if scenario.outage_ms and not scenario.outage_follows_write:
            clock.after(random.uniform(0, scenario.duration_ms / 2), self.log.hang, scenario.outage_ms)
        if scenario.stuck_ms:
            clock.after(random.uniform(0, 300), self.nodes[scenario.brokers].pause, scenario.stuck_ms)
        for _ in range(scenario.faults):
            clock.after(random.uniform(20, 0.8 * scenario.duration_ms), self._faults.inject)

    def _settle(self) -> None:
        clock, scenario = self.clock, self.scenario
        # Requests in flight must time out, brokers be found again, and holds end; then nothing may wait.
        # An idle core requests the head only now and then, and does not detect another log before that.
        # If that has a lower epoch, its leader must have kept the lease for a while.
        idle_ms = scenario.idle_interval_ms or (1.5 * IDLE_HEAD_MS if self.log_replaced else 0)
        longest_ms = max(scenario.probe_timeout_ms, scenario.wait_timeout_ms, idle_ms + 2 * LEASE_MS)
        clock.run(clock.now_ms + longest_ms + SETTLE_MS)
        # A write behind a held read begins its own wait only after that hold, whether the write is held or pending.
        for note in self.driver.observer.writes:
            clock.run(note.answered_ms + 2 * scenario.wait_timeout_ms + SETTLE_MS)
        invariants.every_request_has_a_response(self)
        if not scenario.fresh or scenario.level.name == "EVENTUAL":
            return
        if scenario.level.name == "LINEARIZABLE" and idle_ms > LEASE_MS and scenario.wait_timeout_ms < FETCHED_MS_MAX:
            # The lease has ended, and the voters' next fetch, which renews it, may come after such a short timeout.
            return
        names = sorted(self._seen)[:4] if scenario.scope == "client_id" else ["any"]
        notes = []
        for name in names:
            client = self.application.connect(
                Plan(name, name.removeprefix("client_id:"), self.application.principal(), [])
            )
            assert client is not None
            client.submit([PlannedRequest(api_key=ApiKey.METADATA)])
            notes.append(client.expected[0])
        clock.run(clock.now_ms + scenario.wait_timeout_ms + SETTLE_MS)
        invariants.every_session_can_read(self, notes)

    def _heal(self) -> None:
        self.trace.add(self.clock.now_ms, 0, "heal", "all faults end")
        self.healed = True
        self.refused = False
        self.network.heal()
        self.log.heal()
        for response in list(self._slow):
            self._answer_slow(response)
        for node_id in self.members:
            self.nodes[node_id].heal()
        if self.fenced:
            self.fenced.clear()
            self.register_brokers()
        self.describe()
        if self._noop_ms is None:
            self.clock.after(NOOP_HEALED_MS, self._noop)
        self._noop_ms = NOOP_HEALED_MS

    def _noop(self) -> None:
        if self.log.leader_id is not None:
            self.log.append(lambda _offset: None)
        if self._noop_ms is not None:
            self.clock.after(self._noop_ms, self._noop)

    def _committed(self, offset: int) -> None:
        self.driver.history.note(self.driver.core.turn.seq, offset)
        self.commits.append((self.clock.now_ms, offset))
        for node in self.nodes.values():
            node.committed(offset)

    # What sessions have seen

    def see(self, session_name: str, note: Note, seen: Seen) -> None:
        """Records what a response has shown to a session."""
        is_gone = note.session is not None and not self.driver.core.sessions.is_current(note.session)
        if is_gone and self._may_be_evicted(session_name):
            # The effect of this write was required by a session that has been evicted, as in `forget_effects`.
            seen = seen.started_again()
        if note.generation == self.generation:
            self._seen[session_name] = self.seen(session_name).merged(seen)

    def forget_effects(self) -> None:
        """For sessions that the sidecar has evicted, it does not know what they wrote, or what must be effective."""
        sessions = self.driver.core.sessions._sessions
        for name, seen in self._seen.items():
            # It may have begun again in the event that delivers a response from before its eviction.
            is_gone = name not in sessions or self._sessions.get(name, sessions[name]) is not sessions[name]
            if is_gone and self._may_be_evicted(name):
                self._seen[name] = seen.started_again()
                key = self.generation, name
                for client in self.driver.clients.values():
                    if key in client.floor:
                        client.floor[key] = client.floor[key].started_again()
                    if client.connection.session_name == name:
                        _forget_effects_of_held_reads(client.expected)
        self._sessions.update(sessions)

    def _may_be_evicted(self, session_name: str) -> bool:
        names = self.application.session_names
        is_full = len(names) > self.scenario.sessions_max
        return is_full or not any(each.session_name == session_name for each in self.driver.clients)

    def seen(self, session_name: str) -> Seen:
        """Returns what a session has seen so far in the present log."""
        return self._seen.get(session_name, Seen())

    def token_answered(self, request: TokenRequested, result: Offset | TokenRefusal) -> None:
        """Somebody has asked for the token of a session, as in `test_tokens`."""

    # Which brokers there are

    def register_brokers(self, offset: int | None = None) -> None:
        """The members, their addresses or their fencing have changed, at this offset or with the next record."""
        self.registrations.change(self.log.committed + 1 if offset is None else offset, self._listed())

    @property
    def unfenced(self) -> list[int]:
        """The ids of the brokers that the cluster lists."""
        return sorted(set(self.members) - self.fenced or self.members)

    def _listed(self) -> tuple[Address, ...]:
        return tuple(map(self.address, self.unfenced))

    def live_since(self, offset: int) -> list[Process]:
        """Returns the processes that have been running and listed ever since the record at this offset."""
        processes = (self.nodes[node_id].process for node_id in self.registrations.listed_since(offset))
        return [process for process in processes if process is not None and process.started_at < offset]

    @property
    def may_reach_held_limit(self) -> bool:
        """Whether ``limits.held_requests`` is low enough for the clients of a run to reach it."""
        return self.scenario.held_requests_max < self.scenario.requests

    # What brokers do

    def look(self, process: Process, then: Then) -> None:
        """Responds with the present image of a process."""
        then(self._broker_response(process))

    def _broker_response(
        self, process: Process, *, offset: int = -1, creates: bool = False, rejection: Rejection | None = None
    ) -> BrokerResponse:
        state = None
        if self.scenario.carries_state:
            token = process.visible if self.scenario.own_token else max(process.visible, offset)
            state = ConsistencyState(cluster_id=self.cluster_id, consistency_token=token)
        return BrokerResponse(
            process=process,
            registrations=self.registrations,
            visible=process.visible,
            effective=process.effective,
            held=process.held,
            offset=offset,
            creates=creates,
            state=state,
            rejection=rejection,
        )

    def _rejection(self, exchange: Exchange, process: Process) -> Rejection | None:
        """Returns why a broker refuses the ConsistencyState in a request, the client's own or the sidecar's."""
        note = note_of(exchange)
        state = exchange.stamp or note.token
        if state is None or not self.scenario.carries_state:
            return None
        if state.cluster_id != self.cluster_id:
            return Rejection.FOREIGN
        has = process.effective if self.scenario.strict_state else process.visible
        return Rejection.STALE if state.consistency_token > has else None

    def work_of(self, exchange: Exchange, *, read_only: bool) -> Work:
        """Returns what a broker does for this request."""
        planned = note_of(exchange).planned
        is_first_try = not (exchange.is_repeated or exchange.is_creation_withheld)
        if planned.may_create and not read_only:
            note = note_of(exchange)
            topics = exchange.only_topics or note.topics
            known = None if planned.topics is None and not exchange.only_topics else topics
            deletion_invariants.no_read_creates_a_topic_that_is_being_deleted(self.driver, note, known)
            note.creatable.update(topics)

        def work(process: Process, then: Then) -> None:
            def written(error_code: ErrorCode, offset: int) -> None:
                then(replace(self._broker_response(process, offset=offset), error_code=error_code))

            if planned.api_key in WRITES or (planned.missing and not read_only):
                self.log.forwards(process.node_id)
            rejection = self._rejection(exchange, process)
            if rejection is not None:
                then(self._broker_response(process, rejection=rejection))
            elif planned.api_key in WRITES:
                self.writes.execute(note_of(exchange), written)
            elif planned.api_key is ApiKey.DESCRIBE_QUORUM:
                self.log.describe_quorum(
                    process.node_id, lambda response: written(ErrorCode.NONE, response.high_watermark - 1)
                )
            elif planned.missing and not read_only:
                self._create_topics(process, note_of(exchange))
                self.look(process, then)
            elif planned.api_key is ApiKey.METADATA and process.visible < process.names_from:
                then(self._broker_response(process, rejection=Rejection.NO_BROKERS))
            else:
                then(self._broker_response(process, creates=planned.missing and read_only and is_first_try))

        return work

    def _create_topics(self, process: Process, note: Note) -> None:
        """The broker forwards the creation without waiting for it, and whatever it forwards next only after it."""

        def committed(offset: int) -> None:
            note.created = offset if note.created is None else note.created
            self._creating[process] -= 1
            for forward in () if self._creating[process] else self._forwarding.pop(process, ()):
                forward()

        self._creating[process] += 1
        self.clock.after(self.answer_random.uniform(0, 40), self.log.append, committed)

    def describe_quorum(self, process: Process, then: Then) -> None:
        """Forwards DescribeQuorum to a controller, or refuses it."""
        if self._creating[process]:
            self._forwarding.setdefault(process, []).append(partial(self.describe_quorum, process, then))
            return
        if self.refused:
            then(None)
            return
        delay_ms = 0.0 if self.healed else self.random.uniform(0, self.scenario.head_delay_ms)
        if self.random.random() < 0.5:
            delay_ms = min(delay_ms, 5.0)
        if self.random.random() < 0.5:
            # The request is slow.
            self._answer_later(delay_ms, partial(self.log.describe_quorum, process.node_id, then))
        else:
            # The response is slow.
            self.log.describe_quorum(
                process.node_id, lambda response: self._answer_later(delay_ms, partial(then, response))
            )

    def _answer_later(self, delay_ms: float, response: Callable[[], None]) -> None:
        self._slow.append(response)
        self.clock.after(0.0 if self.healed else delay_ms, self._answer_slow, response)

    def _answer_slow(self, response: Callable[[], None]) -> None:
        if response in self._slow:
            self._slow.remove(response)
            response()

    # What faults need

    def restart_sidecar(self) -> None:
        """Replaces the sidecar by a new one."""
        self.driver.end()
        self.log_replaced = False
        self._seen = {name: seen for name, seen in self._seen.items() if not name.startswith("connection:")}
        self.driver = Driver(self, self._sidecar())
        self.forget_effects()
        self.describe()

    def replace_log(self, cluster_id: str, offset: int, epoch: int) -> None:
        """Replaces the log by another one with this last offset and epoch."""
        self.generation += 1
        self.log_replaced = True
        self._replaced_cluster_id, self._replaced_seq = self.cluster_id, self.driver.core.turn.seq
        self._seen.clear()
        self.cluster_id = cluster_id
        self.log.replace(offset, epoch)
        self.registrations = Registrations(cluster_id, self._listed())
        self.driver.history = CommitHistory(self.log.committed)

    def join(self, node_id: int) -> None:
        """Adds a new broker to the cluster."""
        scenario = self.scenario
        self.nodes[node_id] = (LoadingNode if scenario.has_state else Node)(
            node_id,
            self.clock,
            self.random,
            self.log,
            lag=scenario.lag_ms,
            apply=scenario.apply_ms,
            fenced=scenario.fenced,
        )
        self.members.append(node_id)

    def describe(self) -> None:
        """Reports the members of the cluster, as discovery does."""
        driver, cluster_id = self.driver, self.cluster_id
        if not driver.dead:
            addresses = self._listed()
            driver.handle(ClusterDescribed(cluster_id, addresses[0].node_id, addresses))
            if driver.core.cluster.members.cluster_id == cluster_id != self._replaced_cluster_id:
                self.log_replaced = False

    def described_by(self, response: BrokerResponse) -> ClusterDescribed:
        """Returns the cluster as the broker of this response lists it."""
        # A broker of Kafka responds only once it has read its own registration.
        return response.registrations.at(max(response.visible, response.process.started_at + 1))

    def check_log_replaced(self) -> None:
        """Checks whether the sidecar has detected that the log was replaced."""
        head = self.driver.core.cluster.view.head
        if (
            self.log_replaced
            and self.cluster_id == self._replaced_cluster_id
            and head is not None
            and head.probe_sent > self._replaced_seq
            and not self.driver.core.cluster.doubts_log
        ):
            self.log_replaced = False
            self.driver.before.epoch = UNKNOWN_EPOCH

    def _grant(self) -> None:
        self.refused = False

    def rediscover(self) -> None:
        """Runs discovery at once."""
        self.counts["rediscovered"] += 1
        self.clock.after(self.state_random.uniform(1, 10), self.describe)

    def reading_ms(self) -> float:
        """Returns how long the driver takes to read a response, in pieces, before it reports it."""
        random = self.answer_random
        return 0.0 if self.healed or random.random() < 0.5 else random.uniform(*self.scenario.reading_ms)

    def throttles(self) -> bool:
        """Returns whether the response to a routed read has a throttle time."""
        return not self.healed and self.answer_random.random() < self.scenario.throttled

    def varied(self, planned: PlannedRequest) -> PlannedRequest:
        """Returns the same request, or sometimes another plain one whose response shows metadata.

        With `on_use` there are more of these, which are uses, and a topic is deleted and created again.
        """
        if self.scenario.has_state and (planned := self.writes.varied(planned)).change is not None:
            return planned
        if planned.api_key is ApiKey.API_VERSIONS and self.answer_random.random() < 0.5:
            return PlannedRequest(api_key=ApiKey.FIND_COORDINATOR)
        if self.healed or self.scenario.write_barrier is not Barrier.ON_USE:
            return planned
        if planned.api_key not in WRITES and self.answer_random.random() < 0.4:
            return PlannedRequest(api_key=ApiKey.FIND_COORDINATOR)
        if planned.api_key is ApiKey.CREATE_TOPICS:
            api_key = self.answer_random.choice((ApiKey.CREATE_TOPICS, ApiKey.DELETE_TOPICS) * 3 + (None,))
            return planned if api_key is None else PlannedRequest(api_key=api_key, recreates=True)
        return planned

    def with_token(self, planned: PlannedRequest) -> PlannedRequest:
        """Returns the same read, sometimes with the client's own ConsistencyState."""
        random = self.state_random
        if self.healed or planned.api_key is not ApiKey.METADATA or random.random() < 0.7:
            return planned
        self.counts["client tokens"] += 1
        return replace(
            planned, token_offset=random.choice((-20, -3, 0, 0, 1, 2, 1000)), other_cluster=random.random() < 0.1
        )

    def address(self, node_id: int) -> Address:
        return Address(NodeId(node_id), "broker.example", self.nodes[node_id].address)


def _forget_effects_of_held_reads(notes):
    """A held read may capture its bound again, for example after a login, and then finds the new session."""
    for note in notes:
        if note.captured and note.state == "waiting":
            note.seen = replace(note.seen, effective=UNKNOWN_OFFSET)
