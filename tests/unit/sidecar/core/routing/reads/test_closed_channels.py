"""A read that makes brokers close a channel leaves the channels. Other reads on a closed channel are routed again."""

from tests.unit.sidecar.core.conversation import Conversation, quorum
from tests.unit.sidecar.core.routing.reads.steps import sends
from tests.unit.sidecar.core.routing.starts import CREATE, METADATA, at_rest
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.exchanges.connection import OVERTAKING_MAX


def routed(count):
    """Returns reads of clients of the late broker 1, which are in flight on one channel to broker 2."""
    talk = Conversation()
    at_rest(talk, 1, 2)
    talk.request(talk.client(1), CREATE)
    talk.respond(talk.last[-1])
    talk.head(quorum(11))
    talk.shows(2, 11)
    clients = [talk.client(1) for _ in range(count)]
    for client in clients:
        talk.request(client, METADATA)
    talk.channel(2, position=11)
    return talk, [client.exchanges[0] for client in clients]


def reconnect(talk, times, after_ms=10):
    for _ in range(times):
        talk.close_channel(2)
        talk.wait(after_ms)
        talk.channel(2, position=11)


def test_after_three_closes_only_the_oldest_read_waits_for_its_own_broker():
    talk, (rejected, harmless) = routed(2)
    reconnect(talk, 3)
    assert (rejected.channel, harmless.channel.node_id) == (None, 2)
    talk.shows(1, 11)
    assert rejected.channel is rejected.connection.upstream


def test_a_rejected_read_takes_no_channel_to_avoid_a_backlog_of_records():
    talk, (rejected,) = routed(1)
    producer = rejected.connection
    for _ in range(OVERTAKING_MAX + 1):
        sends(talk, producer, ApiKey.PRODUCE)
    talk.wait(200)
    reconnect(talk, 3)
    talk.shows(1, 11)
    assert rejected.channel is producer.upstream


def test_a_read_survives_two_restarts():
    talk, (read,) = routed(1)
    reconnect(talk, 2, after_ms=2000)
    assert read.channel.node_id == 2


def test_a_read_survives_a_broker_that_hangs_and_then_dies():
    talk, (read,) = routed(1)
    talk.wait(2900)
    reconnect(talk, 1, after_ms=200)
    assert read.channel.node_id == 2
