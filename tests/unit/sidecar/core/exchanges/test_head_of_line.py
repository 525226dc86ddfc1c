"""Which request delays the responses behind it."""

import pytest

from tests.unit.sidecar.core.exchanges.line import Line, Relay
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.exchanges import head_of_line
from tidegate.sidecar.core.messages.disposition import plain_request
from tidegate.sidecar.core.sessions.apis import Kind


def connection_of(requests):
    """A connection with these requests in order, each named for how far it has come."""
    line = Line()
    connection = line.connection
    for name in requests.split():
        if name in ("held", "routed", "upstream", "answered"):
            read = line.queue(Kind.READ)
            if name != "held":
                line.goes(read, line.upstream if name == "upstream" else line.other)
            if name == "answered":
                line.answered(read)
        elif name in ("write", "written"):
            write = line.queue(Kind.WRITE)
            if name == "written":
                line.goes(write, line.upstream)
        else:
            plain = connection.forward(plain_request(ApiKey.FETCH if "fetch" in name else ApiKey.PRODUCE, 9), 0, 1.0)
            if name == "fetching":
                connection.unread_response = plain
            elif name != "produce":
                connection.upstream_in_flight.remove(plain)
                connection.add_response(plain, b"x")
    return connection


@pytest.mark.parametrize(
    ("requests", "read", "by_read", "blocked", "blocking", "elsewhere", "delayed"),
    [
        ("", None, False, False, [], False, False),
        ("held", 0, False, False, [], True, False),
        ("held produce", 0, False, False, [], True, False),
        ("held acknowledged", 0, True, True, [0], True, True),
        ("held fetching", 0, True, True, [0], True, True),
        ("held write", 0, True, True, [], True, False),
        ("routed held fetched produce", 0, True, True, [0, 1], True, True),
        ("routed fetched held fetched held", 0, True, True, [0, 2], True, True),
        ("upstream acknowledged", None, False, True, [0], False, False),
        ("upstream held acknowledged", 1, True, True, [0, 1], False, False),
        ("written held acknowledged", None, False, True, [0, 1], False, False),
        ("produce acknowledged held", 2, False, True, [0], False, False),
        ("answered held", 1, False, False, [], True, False),
        ("acknowledged", None, False, False, [], False, False),
        ("acknowledged routed write", 1, True, True, [], True, False),
    ],
)
def test_what_delays_the_responses_of_a_connection(requests, read, by_read, blocked, blocking, elsewhere, delayed):
    connection = connection_of(requests)
    exchanges = connection.exchanges
    assert head_of_line.blocking_read(connection) is (None if read is None else exchanges[read])
    assert head_of_line.is_blocked_by_read(connection) is by_read
    assert head_of_line.is_blocked(connection) is blocked
    assert head_of_line.blocking_exchanges(connection) == [exchanges[at] for at in blocking]
    assert head_of_line.waits_for_another_broker(connection) is elsewhere
    assert head_of_line.has_delayed_responses(connection) is delayed


def test_only_a_produce_response_that_has_arrived_is_a_delayed_acknowledgement():
    found = [
        head_of_line.has_delayed_acknowledgements(connection_of(f"held {last}"))
        for last in ("acknowledged", "produce", "fetched")
    ]
    assert found == [True, False, False]


def test_a_write_is_a_delayed_acknowledgement_once_it_was_sent_behind_a_read_without_a_response():
    found = [
        head_of_line.has_delayed_acknowledgements(connection_of(requests))
        for requests in ("upstream written", "upstream write", "written held", "answered written")
    ]
    assert found == [True, False, False, False]


def test_any_other_request_than_a_gated_read_may_be_delayed_by_a_held_response():
    found = [head_of_line.has_only_reads(connection_of(f"routed {last}")) for last in ("held", "write", "produce")]
    assert found == [True, False, False]
    line = Line()
    Relay(line, 1)
    assert not head_of_line.has_only_reads(line.connection)
