"""What a response adds to its session, and what a read requires."""

from dataclasses import replace

import pytest

from tests.unit.sidecar.core.conversation import CLUSTER, quorum, topics
from tests.unit.sidecar.core.routing.reads.scene import LATER, Scene
from tests.unit.sidecar.core.routing.reads.steps import sends
from tests.unit.sidecar.core.routing.writes.steps import conversation, creates, writes
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.consistency_state import ConsistencyState
from tidegate.sidecar.core.cluster.ids import NEVER
from tidegate.sidecar.core.cluster.support import ClusterSupport
from tidegate.sidecar.core.cluster.view import Head
from tidegate.sidecar.core.exchanges.consistency_state import Rejection
from tidegate.sidecar.core.exchanges.names import EVERYTHING
from tidegate.sidecar.core.messages.write_outcomes import WriteOutcome
from tidegate.sidecar.core.routing.settings import Barrier
from tidegate.sidecar.core.sessions.apis import TRAITS, Kind
from tidegate.sidecar.core.sessions.bounds import Bound, WaitReason
from tidegate.sidecar.core.sessions.levels import Level

RECEIVED = 500
FOREIGN = ConsistencyState(cluster_id="another", consistency_token=7)


def scene_at_rest(**settings):
    """The session of the client requires offset 10."""
    scene = Scene(**settings)
    scene.session = scene.gate.requirements.join(scene.client)
    scene.core.sessions.head_confirmed(Head(offset=10, leader_epoch=5, probe_sent=LATER))
    scene.head(10, probe_sent=1)
    return scene


def sent(scene, api_key, *, token=-1, **fields):
    """A request is with the client's own broker."""
    if api_key in TRAITS and TRAITS[api_key].kind is not Kind.PLAIN:
        exchange = scene.exchange(api_key, **fields)
        exchange.channel = scene.client.upstream
        exchange.record_incarnation(exchange.channel, scene.broker(1), exchange.arrived)
    else:
        exchange = sends(scene.talk, scene.client, api_key)
    exchange.token = token
    return exchange


def promises(bound):
    """The promises that the response has left."""
    made = {
        name
        for name in ("strict_seq", "best_effort_seq", "all_reads_seq", "broker_state_reads_seq")
        if getattr(bound, name)
    }
    assert all(getattr(bound, name) == RECEIVED for name in made)
    return made | {name for name in ("brokers", "effective_brokers") if getattr(bound, name)}


@pytest.mark.parametrize(
    ("api_key", "fields", "left", "offsets"),
    [
        (ApiKey.METADATA, {}, {"brokers"}, (10, -1)),
        (ApiKey.METADATA, {"token": 12}, set(), (12, -1)),
        (ApiKey.DESCRIBE_ACLS, {}, {"effective_brokers"}, (10, -1)),
        (ApiKey.DESCRIBE_ACLS, {"token": 12}, {"effective_brokers"}, (10, -1)),
        (ApiKey.FIND_COORDINATOR, {"token": 12}, {"brokers"}, (10, -1)),
        (ApiKey.PRODUCE, {"token": 12}, set(), (10, -1)),
        (ApiKey.DESCRIBE_QUORUM, {}, {"best_effort_seq"}, (10, -1)),
        (ApiKey.CREATE_TOPICS, {"token": 12}, {"strict_seq"}, (12, -1)),
        (ApiKey.INCREMENTAL_ALTER_CONFIGS, {"token": 12}, {"strict_seq", "broker_state_reads_seq"}, (12, -1)),
        (ApiKey.CREATE_ACLS, {"token": 12}, {"strict_seq", "all_reads_seq"}, (12, 12)),
    ],
)
def test_a_response_leaves_the_promises_for_what_it_may_have_shown(api_key, fields, left, offsets):
    scene = scene_at_rest()
    scene.gate.requirements.record(sent(scene, api_key, **fields), RECEIVED, leader_changed=False)
    bound = scene.session.bound
    assert (promises(bound), (bound.visible, bound.applied_for_all_reads)) == (left, offsets)
    assert (bound.report.write is not None, scene.session.can_prove_effect) == (
        "strict_seq" in left,
        "all_reads_seq" in left,
    )


@pytest.mark.parametrize("is_listed", [True, False])
@pytest.mark.parametrize(
    ("api_key", "left"),
    [
        (ApiKey.PRODUCE, {"best_effort_seq"}),
        (ApiKey.METADATA, {"best_effort_seq"}),
        (ApiKey.DESCRIBE_ACLS, {"best_effort_seq", "broker_state_reads_seq"}),
    ],
)
def test_the_head_stands_in_for_a_process_that_may_be_gone(api_key, left, is_listed):
    scene = scene_at_rest()
    exchange = sent(scene, api_key)
    scene.broker(1, incarnation=7)
    if not is_listed:
        scene.unlist(1)
    scene.gate.requirements.record(exchange, RECEIVED, leader_changed=api_key == ApiKey.PRODUCE)
    assert (promises(scene.session.bound), scene.session.bound.report.head_why) == (left, WaitReason.LOST_BROKER)


@pytest.mark.parametrize("api_key", [ApiKey.METADATA, ApiKey.CREATE_TOPICS])
def test_without_positions_no_promise_is_made_because_none_would_be_resolved(api_key):
    scene = scene_at_rest()
    scene.broker(1, positions=False)
    scene.cluster.support = ClusterSupport.NOTHING
    scene.gate.requirements.record(sent(scene, api_key), RECEIVED, leader_changed=False)
    assert promises(scene.session.bound) == set()


@pytest.mark.parametrize("api_key", [ApiKey.CREATE_TOPICS, ApiKey.DESCRIBE_QUORUM])
@pytest.mark.parametrize("node_id", [1, 2])
def test_the_head_is_asked_through_the_broker_that_has_just_reached_the_controller(api_key, node_id):
    talk = conversation(Barrier.NONE)
    while talk.head_probes:
        talk.head_response(quorum(10))
    client = talk.client(node_id)
    if api_key == ApiKey.CREATE_TOPICS:
        writes(talk, client)
    else:
        talk.respond(sends(talk, client, api_key))
    talk.wait(3)
    assert list(talk.head_probes) == [node_id]


def test_a_connection_is_a_client_of_one_session_at_a_time():
    scene = scene_at_rest()
    requirements = scene.gate.requirements
    assert (requirements.join(scene.client), scene.session.clients) == (scene.session, 1)
    scene.client.session_name = "other"
    other = requirements.join(scene.client)
    assert (scene.session.clients, other.clients, scene.client.session) == (0, 1, other)


@pytest.mark.parametrize(
    ("outcome", "change"), [(WriteOutcome.CHANGED, 11), (WriteOutcome.FAILED, 11), (WriteOutcome.NOTHING, -1)]
)
def test_a_write_is_recorded_once_and_with_the_first_head_that_includes_it(outcome, change):
    scene = scene_at_rest()
    requirements, bound = scene.gate.requirements, scene.session.bound
    first, second = sent(scene, ApiKey.CREATE_TOPICS), sent(scene, ApiKey.CREATE_TOPICS)
    for write in (first, second):
        requirements.write_answered(write, b"", outcome)
    assert not bound.head_promised
    for offset in (11, 12):
        requirements.acknowledge(first, Head(offset=offset, leader_epoch=5, probe_sent=LATER))
    assert (bound.offset, bound.report.change) == (11, change)
    requirements.acknowledge_all(scene.client)
    assert bound.head_promised
    assert not requirements.unacknowledged


def test_a_read_requires_the_held_writes_of_its_connection_and_its_deadline_begins_once():
    scene = scene_at_rest()
    requirements = scene.gate.requirements
    requirements.write_answered(sent(scene, ApiKey.CREATE_TOPICS), b"", WriteOutcome.CHANGED)
    read = scene.exchange()
    for now_ms in (5000, 6000):
        scene.core.turn.now_ms, read.bound = now_ms, None
        assert requirements.capture(read).head_promised
        assert read.eligible_ms == 5000


@pytest.mark.parametrize(
    ("level", "created_by", "offset"), [(Level.SESSION, 12, 12), (Level.SESSION, 50, 20), (Level.EVENTUAL, 12, None)]
)
def test_a_repeated_read_requires_the_head_with_its_topics_unless_the_log_is_shorter_now(level, created_by, offset):
    scene = scene_at_rest(level=level)
    scene.head(20)
    read = scene.exchange()
    read.created_by = created_by
    assert scene.gate.requirements.capture(read).offset == offset


@pytest.mark.parametrize(
    ("is_running", "names", "waits"), [(False, topics("a"), True), (True, topics("a"), False), (True, EVERYTHING, True)]
)
def test_a_running_client_waits_for_the_pending_writes_of_others_only_if_it_may_name_them(is_running, names, waits):
    talk = conversation(Barrier.ON_USE)
    reader = talk.client(1)
    reader.is_running = is_running
    talk.shows(1, 10)
    writes(talk, talk.client(2, session="writer"))
    assert talk.request(reader, ApiKey.METADATA, names=names) == ([] if waits else ["send Metadata upstream"])


@pytest.mark.parametrize(
    ("identity", "given_up", "waits"),
    [(0, [1], True), (None, [1], False), (0, [1, 2], False)],
    ids=["routable", "pinned", "no broker left"],
)
def test_read_at_given_up_broker(identity, given_up, waits):
    talk = conversation(Barrier.ON_USE)
    reader = talk.client(1, identity=identity)
    talk.shows(1, 10)
    writes(talk, talk.client(2, session="writer"))
    for node_id in given_up:
        talk.core.gate.given_up.add(node_id)
    assert ("send Metadata upstream" not in talk.request(reader, ApiKey.METADATA)) is waits


@pytest.mark.parametrize(
    ("state", "carries_state", "token", "unreachable"),
    [
        (ConsistencyState(cluster_id=CLUSTER, consistency_token=0), True, 0, False),
        (ConsistencyState(cluster_id=CLUSTER), True, -1, False),
        (FOREIGN, True, -1, True),
        (FOREIGN, False, -1, False),
    ],
)
def test_a_clients_own_state_counts_if_it_is_of_this_cluster(state, carries_state, token, unreachable):
    scene = Scene()
    scene.broker(1, carries_state=carries_state)
    bound = scene.gate.requirements.capture(scene.exchange(state=state))
    assert (bound.client_token, bound.unreachable) == (token, unreachable)
    assert (bound.client_token_seq != NEVER) is (unreachable or token == 0), "no head has confirmed it"


def test_without_positions_a_read_requires_nothing_whatever_its_client_says():
    scene = scene_at_rest()
    scene.cluster.support = ClusterSupport.NOTHING
    read = scene.exchange(state=ConsistencyState(cluster_id=CLUSTER, consistency_token=99))
    read.created_by = 10
    bound = scene.gate.requirements.capture(read)
    assert (bound.offset, bound.head_promised) == (None, NEVER)


@pytest.mark.parametrize("obstacle", [None, "refused", "doubted", "the client's own"])
def test_a_read_is_not_stamped_while_the_id_of_the_cluster_is_in_question(obstacle):
    scene = scene_at_rest()
    scene.broker(1, carries_state=True)
    read = scene.exchange(state=FOREIGN if obstacle == "the client's own" else None)
    read.rejection = Rejection.FOREIGN if obstacle == "refused" else Rejection.STALE
    if obstacle == "doubted":
        scene.cluster.members.doubt_cluster_id()
    stamp = scene.gate.requirements.stamp(read, Bound(visible=11), scene.client.upstream)
    assert stamp == (None if obstacle else ConsistencyState(cluster_id=CLUSTER, consistency_token=11))


def test_what_a_read_requires_without_the_writes_of_others_is_kept_apart_while_those_are_pending():
    talk = conversation(Barrier.ON_USE)
    requirements, reader = talk.core.gate.requirements, talk.client(2, identity=None)
    talk.respond(sends(talk, talk.client(1), ApiKey.FIND_COORDINATOR))
    creates(talk, talk.client(2, session="writer"))
    talk.request(reader, ApiKey.METADATA)
    read = talk.last[-1]
    talk.shows(1, 10)
    assert (bool(read.bound.head_promised), bool(read.session_bound.head_promised)) == (True, False)
    assert requirements.capture(read).to_probe == set()
    assert read.session_bound.to_probe == {1}, "its promise stands until it has taken the position itself"
    read.bound = None
    talk.core.gate.reconfigure(replace(talk.core.gate.purgatory.settings, level=Level.EVENTUAL))
    requirements.capture(read)
    assert read.session_bound is None


def test_a_bound_that_was_captured_is_resolved_with_what_is_known_by_now():
    scene = Scene()
    read = scene.exchange()
    assert scene.gate.requirements.capture(read).offset is None
    scene.head(12)
    assert scene.gate.requirements.capture(read).offset == 12
