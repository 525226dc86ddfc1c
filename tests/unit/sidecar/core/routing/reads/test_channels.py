"""Every channel carries one identity, and reads use only the channels of their client's."""

import pytest

from tests.unit.sidecar.core.conversation import Conversation, quorum
from tests.unit.sidecar.core.routing.test_gate import CREATE, METADATA, at_rest
from tidegate.sidecar.core.cluster.events import ChannelClosed
from tidegate.sidecar.core.cluster.ids import OWN, Identity, NodeId
from tidegate.sidecar.core.exchanges.events import IdentityChanged, IdentityGone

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
        assert [read.channel for read in client._reads_sent] == [channels[NodeId(2), identity]]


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
    channel = talk.core.gate.channels.established[NodeId(2), ALICE]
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
