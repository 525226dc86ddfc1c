"""Without DescribeQuorum, the response to a read waits for the next probe of its broker."""

from tests.unit.sidecar.core.conversation import Conversation
from tests.unit.sidecar.core.routing.test_gate import CREATE, METADATA
from tidegate.sidecar.core.exchanges.events import ClientClosing, ResponseReceived


def responded():
    talk = Conversation(brokers=1)
    talk.up(1, at=10)
    talk.all_refuse_head()
    client = talk.client(1)
    talk.request(client, METADATA)
    assert "send Metadata upstream" in talk.shows(1, 10)
    talk.wait(1000)
    assert 1 in talk.probes
    assert talk(ResponseReceived(client.upstream_responded(), b"response")) == []
    return talk, client


def test_a_probe_that_was_sent_before_the_response_arrived_does_not_count():
    talk, client = responded()
    talk.probed(1, 10)
    assert talk.delivered(client) == []
    talk.wait(3)
    talk.probed(1, 11)
    assert talk.delivered(client) == ["Metadata"]
    assert talk.core.sessions.find("service").bound.visible == 11


def test_the_response_of_a_broker_that_may_have_restarted_is_dropped():
    talk, client = responded()
    talk.down(1)
    assert talk.delivered(client) == []
    assert client.front is talk.last[-1]


def test_a_write_behind_such_a_response_has_its_own_delivered_before_the_sidecar_closes():
    talk, client = responded()
    talk.request(client, CREATE)
    assert talk(ResponseReceived(client.upstream_responded(), b"response")) == ["deliver"]
    assert talk.delivered(client) == []
    assert talk.core.gate.holds_responses(client)
    talk(ClientClosing(client))
    assert talk.delivered(client) == ["Metadata", "CreateTopics"]
