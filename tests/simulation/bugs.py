"""Bugs of similar systems (tests/simulation/known_bugs.md), and bugs that the core once had.

Each is brought back by a patch of the one function that has the rule, and names the invariants that must detect it.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import Any

import pytest

from tests.simulation.requests import note_of
from tests.simulation.scenario import NEW_SEEDS, Kind
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.consistency_state import ConsistencyState
from tidegate.sidecar.core.cluster import followers, head, positions
from tidegate.sidecar.core.cluster.events import HeadReceived
from tidegate.sidecar.core.cluster.head import QuorumDescription, Verdict
from tidegate.sidecar.core.cluster.ids import NEVER, UNKNOWN_OFFSET, NodeId, Seq
from tidegate.sidecar.core.cluster.state import Change, Cluster
from tidegate.sidecar.core.cluster.view import Broker, Channel, Head
from tidegate.sidecar.core.exchanges import exchange
from tidegate.sidecar.core.exchanges.actions import Action
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.consistency_state import Rejection
from tidegate.sidecar.core.exchanges.events import Event
from tidegate.sidecar.core.exchanges.exchange import Exchange, Request
from tidegate.sidecar.core.exchanges.turn import Turn
from tidegate.sidecar.core.routing.gate import Gate
from tidegate.sidecar.core.routing.reads import decide as routing
from tidegate.sidecar.core.routing.reads.channels import Channels
from tidegate.sidecar.core.routing.reads.decide import Candidates
from tidegate.sidecar.core.routing.reads.requirements import Requirements
from tidegate.sidecar.core.sessions import apis, bounds
from tidegate.sidecar.core.sessions.apis import Kind as RequestKind
from tidegate.sidecar.core.sessions.bounds import Bound
from tidegate.sidecar.core.sessions.levels import Level, required
from tidegate.sidecar.core.sessions.session import Session, Sessions
from tidegate.sidecar.core.sidecar import Sidecar

Patch = pytest.MonkeyPatch

STALE = frozenset(
    {"proven_reads_are_fresh", "reads_of_a_client_never_go_back", "a_captured_bound_covers_what_was_seen"}
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Bug:
    """A bug, and what detects it.

    Attributes:
        number: that of the table in the design page; "own": a bug that the core had.
        bring_back: patches the core.
        scenario: the kind of seeds that are run.
        caught_by: the invariants, one of which must fail.
        first_seed: where the search begins: near a seed that detects a rare bug, while the simulation is unchanged.
        changes: replace parts of each seed's scenario, so that a rare bug shows in many seeds.
    """

    number: str
    title: str
    bring_back: Callable[[Patch], None]
    scenario: Kind
    caught_by: frozenset[str]
    first_seed: int
    changes: Mapping[str, Any]


BUGS: list[Bug] = []


def bug(
    number: str, title: str, scenario: Kind, *caught_by: str, first_seed: int = 0, **changes: Any
) -> Callable[[Callable[[Patch], None]], None]:
    """Registers a bug."""

    def register(bring_back: Callable[[Patch], None]) -> None:
        names = frozenset(caught_by) or STALE
        BUGS.append(
            Bug(
                number=number,
                title=title,
                bring_back=bring_back,
                scenario=scenario,
                caught_by=names,
                first_seed=first_seed,
                changes=changes,
            )
        )

    return register


@bug("1", "a head probe in flight resolves a promise that was made later", Kind.CALM)
def _joined(patch: Patch) -> None:
    resolve_head = Bound.resolve_head
    patch.setattr(Bound, "resolve_head", lambda self, head: resolve_head(self, replace(head, probe_sent=Seq(1 << 60))))


@bug(
    "2",
    "a retried DescribeQuorum takes the response to the first one",
    Kind.NETWORK,
    "the_head_is_correct",
    head_delay_ms=600.0,
    brokers=1,
    faults=12,
    duration_ms=1500.0,
    noop_ms=80.0,
    notice_ms=(0, 5),
)
def _old_answer(patch: Patch) -> None:
    head_received = Cluster._head_received

    def accept(self: Cluster, event: HeadReceived) -> Change:
        sent, _ = self.head_tracker._in_flight.get(event.via, (event.sent, 0.0))
        return head_received(self, replace(event, sent=sent))

    patch.setattr(Cluster, "_head_received", accept)


@bug("3", "the high watermark of a leader that has not committed is accepted", Kind.ELECTIONS, "the_head_is_correct")
def _uncommitted(patch: Patch) -> None:
    evaluate = head.evaluate

    def accept(known: Head | None, response: QuorumDescription) -> Verdict:
        verdict = evaluate(known, response)
        return Verdict.CONFIRMED if verdict is Verdict.UNKNOWN else verdict

    patch.setattr(head, "evaluate", accept)


@bug("4", "a response of an earlier epoch is accepted", Kind.ELECTIONS, "epochs_never_go_back", first_seed=283)
def _lower_epoch(patch: Patch) -> None:
    evaluate = head.evaluate

    def accept(known: Head | None, response: QuorumDescription) -> Verdict:
        return evaluate(None, response) if evaluate(known, response) is Verdict.DEPOSED else evaluate(known, response)

    patch.setattr(head, "evaluate", accept)


@bug("5", "a session's offset is dropped once one broker has caught up", Kind.LAG)
def _dropped(patch: Patch) -> None:
    broker_changed = Sessions.broker_changed

    def drop(self: Sessions, before: Broker, broker: Broker) -> None:
        broker_changed(self, before, broker)
        for session in self:
            if broker.visible >= session.bound.visible:
                session.bound.visible = UNKNOWN_OFFSET

    patch.setattr(Sessions, "broker_changed", drop)


@bug(
    "6",
    "brokers that have not reported a position count as caught up",
    Kind.DEGRADED,
    "broker_max_covers_all_live_brokers",
    first_seed=431,
)
def _unprobed(patch: Patch) -> None:
    broker_max = head.broker_max
    patch.setattr(head, "broker_max", lambda brokers, known: broker_max([b for b in brokers if b.visible >= 0], known))


@bug("7", "a session's offset is overwritten by a lower one", Kind.LAG)
def _overwritten(patch: Patch) -> None:
    resolve_broker = Bound.resolve_broker

    def overwrite(self: Bound, broker: Broker) -> None:
        promises = len(self.brokers)
        resolve_broker(self, broker)
        if len(self.brokers) < promises:
            self.visible = broker.visible

    patch.setattr(Bound, "resolve_broker", overwrite)


@bug("11", "a position is kept across a restart of its broker", Kind.RESTARTS, "positions_are_correct", *STALE)
def _kept(patch: Patch) -> None:
    patch.setattr(positions, "incarnation_ended", lambda broker: broker)


@bug("12", "what is visible counts as effective", Kind.CALM)
def _visible(patch: Patch) -> None:
    def satisfies(bound: Bound, broker: Broker, channel: Channel, **_: bool) -> bool:
        return bounds.is_visible(bound, broker, channel)

    patch.setattr(routing, "satisfies", satisfies)


@bug("13", "the high watermark is taken for the last committed offset", Kind.CALM, "the_head_is_correct")
def _off_by_one(patch: Patch) -> None:
    advanced = head.advanced

    def exclusive(known: Head | None, response: QuorumDescription, sent: Seq) -> Head:
        return advanced(known, replace(response, high_watermark=response.high_watermark + 1), sent)

    patch.setattr(head, "advanced", exclusive)


@bug("14", "a response of the controller adds nothing to the session", Kind.LAG, first_seed=161)
def _controller(patch: Patch) -> None:
    patch.setitem(apis.TRAITS, ApiKey.DESCRIBE_QUORUM, apis.PLAIN)


@bug("14", "a failed write adds nothing to the session", Kind.LAG)
def _failed_write(patch: Patch) -> None:
    record = Requirements.record

    def forget(self: Requirements, exchange: Exchange, received: Seq, **kind: bool) -> None:
        if not note_of(exchange).planned.fails:
            record(self, exchange, received, **kind)

    patch.setattr(Requirements, "record", forget)


@bug("15", "offsets are kept when the log is replaced", Kind.MEMBERSHIP, "offsets_belong_to_this_log")
def _other_log(patch: Patch) -> None:
    patch.setattr(Sessions, "reset", lambda self, seq: None)


@bug("18", "a deposed leader is accepted until a later epoch is seen", Kind.ELECTIONS, "the_head_is_correct")
def _no_lease(patch: Patch) -> None:
    patch.setattr(head, "has_majority", lambda *_: True)


@bug("19", "a session starts without a bound after an eviction or a restart of the sidecar", Kind.RESTARTS)
def _evicted(patch: Patch) -> None:
    of = Sessions.of

    def forget(self: Sessions, name: str, seq: Seq, now_ms: float) -> Session:
        known = name in self._sessions
        session = of(self, name, seq, now_ms)
        if not known:
            session.bound = Bound()
            self._awaiting_head.discard(session)
        return session

    patch.setattr(Sessions, "of", forget)


@bug(
    "20",
    "a position counts for a connection that was opened after the probe",
    Kind.RESTARTS,
    faults=4,
    notice_ms=(200, 400),
    fenced=False,
    carries_state=False,
    level=Level.SESSION,
    scope="service",
    wait_timeout_ms=3000,
)
def _newer_connection(patch: Patch) -> None:
    """A broker must restart and serve an older image before the sidecar detects that its connections are closed."""
    for module in (bounds, exchange):
        patch.setattr(module, "position_covers", lambda broker, channel: True)


@bug("21", "a pipelined read captures its bound before the response to the write ahead of it", Kind.CALM)
def _at_arrival(patch: Patch) -> None:
    def request(self: Gate, connection: ClientConnection, request: Request, correlation_id: int) -> None:
        session, turn = self.requirements.join(connection), self._turn
        exchange = connection.enqueue(request, correlation_id, turn.seq, turn.now_ms)
        if exchange.kind is RequestKind.READ:
            exchange.bound = required(self.purgatory.settings.level, session.bound, turn.seq)
        self.sender.advance(connection)

    patch.setattr(Gate, "request", request)


@bug("22", "a write overtakes a held read of its connection", Kind.LAG, "sends_keep_the_order")
def _overtaking(patch: Patch) -> None:
    eligible = ClientConnection.eligible

    def overtake(self: ClientConnection) -> tuple[Exchange, Channel | None] | None:
        write = next((waiting for waiting in self._queue if waiting.kind is RequestKind.WRITE), None)
        if write is None or self.upstream is None:
            return eligible(self)
        self._queue.remove(write)
        self._queue.insert(0, write)
        return write, None

    patch.setattr(ClientConnection, "eligible", overtake)


@bug("23", "the bound of a held read rises with later responses", Kind.LAG, "bounds_never_rise")
def _rising(patch: Patch) -> None:
    capture = Requirements.capture

    def again(self, exchange, *arguments, **named):
        exchange.bound = None
        return capture(self, exchange, *arguments, **named)

    patch.setattr(Requirements, "capture", again)


@bug("24", "the order of events is decided by a clock that ties", Kind.CALM)
def _ties(patch: Patch) -> None:
    handle, resolve_head, resolve_broker = Sidecar.handle, Bound.resolve_head, Bound.resolve_broker

    def on_the_clock(self: Sidecar, event: Event, now_ms: float) -> list[Action]:
        self.turn.seq = Seq(int(now_ms / 10))
        return handle(self, event, now_ms)

    patch.setattr(Turn, "next_seq", lambda self: self.seq)
    patch.setattr(Sidecar, "handle", on_the_clock)
    patch.setattr(
        Bound, "resolve_head", lambda self, head: resolve_head(self, replace(head, probe_sent=Seq(head.probe_sent + 1)))
    )
    patch.setattr(
        Bound,
        "resolve_broker",
        lambda self, broker: resolve_broker(self, replace(broker, probe_sent=Seq(broker.probe_sent + 1))),
    )


@bug("own", "a read that is sent again keeps its old bound", Kind.NETWORK, first_seed=268)
def _asked_again(patch: Patch) -> None:
    requeue = ClientConnection.requeue

    def keep(self: ClientConnection, exchange: Exchange, now_ms: float) -> None:
        bound = exchange.bound
        requeue(self, exchange, now_ms)
        exchange.bound = bound

    patch.setattr(ClientConnection, "requeue", keep)


@bug("own", "a write follows a read that may create topics", Kind.CALM, "sends_keep_the_order")
def _may_create(patch: Patch) -> None:
    patch.setattr(Exchange, "may_be_resent", property(lambda self: self.stamp is not None))


@bug(
    "own",
    "reads in flight are not repeated with the read ahead",
    Kind.CALM,
    "reads_of_a_client_never_go_back",
    burst=0.8,
    requests=30,
    carries_state=True,
    strict_state=True,
    apply_ms=(20, 100),
)
def _followers_in_flight(patch: Patch) -> None:
    patch.setattr(Exchange, "overtaken", property(lambda _: False, lambda *_: None))


@bug("own", "answered reads are not repeated with the read ahead", Kind.CALM, "reads_of_a_client_never_go_back")
def _answered_followers(patch: Patch) -> None:
    requeue = ClientConnection.requeue

    def keep_responses(self: ClientConnection, exchange: Exchange, now_ms: float) -> None:
        exchanges = self.exchanges
        self.exchanges = [exchange]
        requeue(self, exchange, now_ms)
        self.exchanges = exchanges

    patch.setattr(ClientConnection, "requeue", keep_responses)


@bug("own", "a read of log directories need not show the writes of its session in effect", Kind.CALM, first_seed=4768)
def _writes_only_shown(patch: Patch) -> None:
    patch.setattr(bounds, "_VISIBLE_ONLY", bounds._VISIBLE_ONLY | {bounds.WaitReason.OWN_WRITE})
    patch.setattr(bounds.Bound, "applied_for_log_dir_reads", property(lambda _: -1, lambda *_: None))


# ConsistencyState (KIP-1243)


@bug("8", "a client's token is accepted before a head has confirmed it", Kind.LAG, "offsets_belong_to_this_log")
def _believed(patch: Patch) -> None:
    patch.setattr(Bound, "require_client_token", lambda self, offset, arrived, head: self.at_least(offset))


@bug("10", "a read waits for a client's token above the head", Kind.LAG, "no_read_waits_for_a_token_above_the_head")
def _waited_for(patch: Patch) -> None:
    check_client_token = Bound._check_client_token

    def wait(self: Bound, head: Head) -> None:
        check_client_token(self, head)
        self.unreachable = False

    patch.setattr(Bound, "_check_client_token", wait)


@bug("own", "the token in the response to a write replaces the promise", Kind.LAG)
def _replaced(patch: Patch) -> None:
    record = Requirements.record

    def replace_promise(self: Requirements, exchange: Exchange, received: Seq, **kind: bool) -> None:
        record(self, exchange, received, **kind)
        session = exchange.connection.session
        if exchange.kind is RequestKind.WRITE and exchange.token != UNKNOWN_OFFSET and session is not None:
            session.bound.strict_seq = session.bound.all_reads_seq = NEVER
            self._sessions._awaiting_head.discard(session)

    patch.setattr(Requirements, "record", replace_promise)


@bug("own", "the token in the response to a write counts as the broker's position", Kind.LAG, "positions_are_correct")
def _of_a_write(patch: Patch) -> None:
    take_state = Sidecar._record_consistency_state

    def take(self: Sidecar, exchange: Exchange, channel: Channel, state: ConsistencyState | None) -> None:
        kind = exchange.kind
        if kind is not RequestKind.PLAIN:
            exchange.kind = RequestKind.READ
        take_state(self, exchange, channel, state)
        if kind is not RequestKind.PLAIN:
            exchange.kind = kind

    patch.setattr(Sidecar, "_record_consistency_state", take)


@bug(
    "own",
    "the token of an earlier incarnation counts for the present one",
    Kind.RESTARTS,
    "positions_are_correct",
    *STALE,
    carries_state=True,
    faults=4,
    burst=0.3,
    requests=20,
    reading_ms=(50, 300),
)
def _of_a_former_process(patch: Patch) -> None:
    position_reported = Cluster.position_reported

    def accept(self: Cluster, node_id: NodeId, *, process: int, **rest: Any) -> None:
        position_reported(self, node_id, process=self.view.brokers[node_id].incarnation, **rest)

    patch.setattr(Cluster, "position_reported", accept)


@bug(
    "own",
    "a probe that a token has overtaken ends the incarnation",
    Kind.NETWORK,
    "incarnations_end_for_a_reason",
    first_seed=8068,
)
def _overtaken(patch: Patch) -> None:
    probed = positions.probed

    def end(broker: Broker, *, sent: Seq, **rest: Any) -> Broker:
        return probed(replace(broker, learned=NEVER), sent=sent, **rest)

    patch.setattr(positions, "probed", end)


@bug(
    "own",
    "a broker that refuses a read keeps its known positions",
    Kind.MEMBERSHIP,
    "refused_reads_are_not_sent_there_again",
    first_seed=286,
)
def _trusted_still(patch: Patch) -> None:
    def rejected(self: Sidecar, exchange: Exchange, channel: Channel, rejection: Rejection) -> None:
        self.gate.rejected(exchange, rejection)

    patch.setattr(Sidecar, "_rejected", rejected)


@bug(
    "own",
    "a read is routed on a channel of another identity",
    Kind.LAG,
    "routed_reads_use_the_principal_of_their_client",
)
def _as_anybody(patch: Patch) -> None:
    find = Channels.candidates

    def find_any(self: Channels, exchange: Exchange, bound: Bound, follows: Channel | None) -> Candidates:
        found = find(self, exchange, bound, follows)
        every = [channel for pool in self.established.values() for channel in pool]
        return replace(found, channels=every) if found.channels else found

    patch.setattr(Channels, "candidates", find_any)


@bug(
    "own",
    "the reads of a client are routed after its identity was refused",
    Kind.LAG,
    "channels_use_current_identities",
    "routed_reads_go_to_an_open_channel",
    first_seed=737,
)
def _still_routed(patch: Patch) -> None:
    patch.setattr(Gate, "identity_gone", lambda self, identity, connections: None)


@bug("own", "a fetch counts as soon as it arrives", Kind.ELECTIONS, "the_head_is_correct", first_seed=NEW_SEEDS)
def _delayed_fetch(patch: Patch) -> None:
    record = followers.Followers.record

    def trust_all(self, *arguments, **keywords):
        record(self, *arguments, **keywords)
        self._answered = dict(self._last)

    patch.setattr(followers.Followers, "record", trust_all)
