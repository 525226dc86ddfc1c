"""Every channel carries one identity, and reads use only the channels of their client's."""

import pytest

from tests.unit.sidecar.core.conversation import Conversation, quorum
from tests.unit.sidecar.core.routing.reads.scene import Scene
from tests.unit.sidecar.core.routing.starts import CREATE, METADATA, at_rest
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.actions import OpenChannel
from tidegate.sidecar.core.cluster.events import ChannelClosed
from tidegate.sidecar.core.cluster.ids import OWN, Identity, NodeId
from tidegate.sidecar.core.exchanges.events import ChannelThrottled, IdentityChanged, IdentityGone
from tidegate.sidecar.core.sessions.bounds import GONE, Bound

ALICE, BOB = Identity(1), Identity(2)

pytestmark = pytest.mark.row("5.4")


def behind(talk: Conversation) -> None:
    """Broker 2 has what a write of the service did; broker 1, to which all clients connect, does not."""
    at_rest(talk, 1, 2)
    writer = talk.client(1)
    talk.request(writer, CREATE)
    talk.respond(talk.last[-1])
    talk.head(quorum(11))
    talk.shows(2, 11)


def test_each_identity_has_a_channel_of_its_own() -> None:
    talk = Conversation()
    behind(talk)
    alice, bob, own = talk.client(1, identity=ALICE), talk.client(1, identity=BOB), talk.client(1)
    assert talk.request(alice, METADATA) == ["open channel to 2 as 1"]
    assert talk.request(bob, METADATA) == ["open channel to 2 as 2"]
    assert talk.request(own, METADATA) == ["open channel to 2"]
    assert talk.channel(2, position=11, identity=BOB) == [
        "release Metadata: proven (broker behind)",
        "send Metadata to broker 2",
    ]
    talk.channel(2, position=11, identity=ALICE)
    talk.channel(2, position=11)
    channels = talk.core.gate.channels.established
    assert len(channels) == 3
    for client, identity in ((alice, ALICE), (bob, BOB), (own, OWN)):
        assert [read.channel for read in client._reads_sent] == channels[NodeId(2), identity]


def test_a_client_may_be_routed_after_its_login() -> None:
    talk = Conversation()
    behind(talk)
    client = talk.client(1, identity=None)
    assert talk.request(client, METADATA) == []
    assert talk(IdentityChanged(client, ALICE)) == ["open channel to 2 as 1"]
    assert talk.channel(2, position=11, identity=ALICE)[-1] == "send Metadata to broker 2"


def test_during_a_new_login_reads_stay_upstream() -> None:
    talk = Conversation()
    behind(talk)
    client = talk.client(1, identity=ALICE)
    talk.request(client, METADATA)
    talk(IdentityChanged(client, None))
    assert talk.channel(2, position=11, identity=ALICE) == [], "nobody's by now"
    assert talk.shows(1, 11) == ["release Metadata: proven (broker behind)", "send Metadata upstream"]


def test_nothing_is_remembered_of_an_identity_that_is_gone() -> None:
    talk = Conversation()
    behind(talk)
    client = talk.client(1, identity=ALICE)
    assert talk.request(client, METADATA) == ["open channel to 2 as 1"]
    talk.close(client)
    talk(IdentityGone(ALICE))
    talk(ChannelClosed(NodeId(2), None, ALICE))
    assert (NodeId(2), ALICE) not in talk.core.gate.channels._not_before_ms


def test_a_read_never_follows_on_another_identitys_channel() -> None:
    talk = Conversation()
    behind(talk)
    client = talk.client(1, identity=ALICE)
    talk.request(client, METADATA)
    talk.channel(2, position=11, identity=ALICE)
    first = talk.last[-1]
    talk(IdentityChanged(client, BOB))
    assert talk.request(client, METADATA) == []
    assert talk.respond(first) == ["deliver", "open channel to 2 as 2"]


def test_reads_of_a_refused_identity_return_upstream() -> None:
    talk = Conversation()
    behind(talk)
    client, other = talk.client(1, identity=ALICE), talk.client(1, identity=ALICE)
    talk.request(client, METADATA)
    talk.channel(2, position=11, identity=ALICE)
    talk.request(other, CREATE)
    before = talk.core.cluster.view.brokers[NodeId(2)]
    assert talk(IdentityGone(ALICE)) == []
    assert talk.core.cluster.view.brokers[NodeId(2)] is before
    assert talk.core.gate.channels.established == {}
    assert (client.identity, other.identity) == (None, None)
    assert talk.shows(1, 11) == ["release Metadata: proven (broker behind)", "send Metadata upstream"]


def test_a_closed_channel_does_not_invalidate_its_broker() -> None:
    talk = Conversation()
    behind(talk)
    client = talk.client(1, identity=ALICE)
    talk.request(client, METADATA)
    talk.channel(2, position=11, identity=ALICE)
    (channel,) = talk.core.gate.channels.established[NodeId(2), ALICE]
    before = talk.core.cluster.view.brokers[NodeId(2)]
    assert talk(ChannelClosed(NodeId(2), channel.channel_id, ALICE)) == ["open channel to 2 as 1"]
    assert talk.core.cluster.view.brokers[NodeId(2)] is before


def test_a_failed_channel_is_retried_for_its_own_identity() -> None:
    talk = Conversation()
    behind(talk)
    alice, bob = talk.client(1, identity=ALICE), talk.client(1, identity=BOB)
    talk.request(alice, METADATA)
    talk.request(bob, METADATA)
    talk.no_channels()
    third = talk.client(1, identity=BOB)
    assert talk.request(third, METADATA) == ["open channel to 2 as 2"]


def orders(scene, node_id, identity=OWN, *, after_ms=0):
    """Returns whether a channel that is needed after so long is ordered."""
    turn = scene.core.turn
    turn.begin(turn.now_ms + after_ms)
    scene.gate.channels.open(node_id, identity)
    return turn.actions == [OpenChannel(node_id, identity)]


def test_a_channel_is_ordered_once_and_after_a_failure_only_after_a_pause():
    scene = Scene()
    channels = scene.gate.channels
    assert [orders(scene, 2), orders(scene, 2, after_ms=10**6)] == [True, False]
    assert channels.closed(ChannelClosed(2, 77)) is None
    assert not orders(scene, 2, after_ms=1000), "the end of a former channel says nothing of this one"
    assert channels.closed(ChannelClosed(2, None)) is None
    assert [orders(scene, 2, after_ms=49), orders(scene, 2, after_ms=1)] == [False, True]


def test_the_end_of_a_former_channel_does_not_remove_its_successor():
    scene = Scene(channels=(2,))
    channels, former = scene.gate.channels, scene.channels[2]
    scene.talk.close_channel(2)
    scene.talk.channel(2)
    assert channels.closed(ChannelClosed(2, former.channel_id)) is None
    assert scene.talk(ChannelThrottled(former)) == []
    assert len(channels.established) == 1


@pytest.mark.parametrize(
    ("gone", "again"),
    [({"node_id": 2}, [(2, ALICE), (2, BOB)]), ({"identity": ALICE}, [(2, ALICE), (3, ALICE)])],
    ids=["broker", "identity"],
)
def test_the_channels_that_were_ordered_are_forgotten_with_their_broker_or_identity(gone, again):
    scene, keys = Scene(brokers=3), [(2, ALICE), (2, BOB), (3, ALICE), (3, BOB)]
    assert all(orders(scene, *key) for key in keys)
    scene.gate.channels.forget(**gone)
    assert [key for key in keys if orders(scene, *key)] == again


def test_a_connection_is_linked_to_a_process_only_while_that_is_probed():
    scene = Scene()
    channels = scene.gate.channels
    scene.broker(1, incarnation=4)
    scene.broker(2, incarnation=4, up=False)
    assert [channels.connected(node_id, 7, -1, "").incarnation for node_id in (1, 2)] == [4, GONE]
    assert scene.talk.channel(9) == []
    assert channels.established == {}


def candidates(scene, bound=None, follows=None, api_key=METADATA):
    found = scene.gate.channels.candidates(scene.exchange(api_key), bound or Bound(), scene.channels.get(follows))
    return found.upstream is not None, [channel.node_id for channel in found.channels], found.openable


@pytest.mark.parametrize(
    ("api_key", "follows", "expected"),
    [
        (METADATA, None, (True, [2], [3])),
        (METADATA, 1, (True, [], [])),
        (METADATA, 2, (False, [2], [])),
        (ApiKey.DESCRIBE_LOG_DIRS, None, (True, [], [])),
        (ApiKey.DESCRIBE_LOG_DIRS, 2, (False, [], [])),
    ],
)
def test_a_read_may_use_the_connections_that_its_order_and_its_kind_allow(api_key, follows, expected):
    assert candidates(Scene(brokers=3, channels=(1, 2)), None, follows, api_key) == expected


def routed(scene, node_id):
    read = scene.exchange()
    read.channel = scene.channels[node_id]
    read.sent_ms = scene.core.turn.now_ms
    scene.gate.channels.add_read(read, read.channel)
    return read


def test_a_channel_is_silent_from_its_first_read_or_its_last_response():
    scene = Scene(brokers=3, channels=(2, 3))
    channels, turn, reads = scene.gate.channels, scene.core.turn, []
    for turn.now_ms, node_id in ((2000, 2), (2010, 3), (2020, 2)):
        reads.append(routed(scene, node_id))
    assert (channels.silent_since_ms, channels.silent_for(20, 2020)) == (2000, [scene.channels[2]])
    assert channels.reads_on(scene.channels[2]) == [reads[0], reads[2]]
    channels.response_received(scene.channels[2], 2020)
    channels.remove_read(reads[0])
    assert [channels.is_routed(read) for read in reads] == [False, True, True]
    for read, since_ms in ((reads[1], 2010), (reads[2], 2020)):
        assert channels.silent_since_ms == since_ms
        channels.remove_read(read)
    assert (channels.silent_since_ms, channels.reads_on(scene.channels[2])) == (float("inf"), [])
