"""The order of requests and responses on one client connection, rule by rule."""

import pytest

from tidegate.codec.api_keys import ApiKey
from tidegate.codec.consistency_state import ConsistencyState
from tidegate.sidecar.core.cluster.ids import NodeId, Seq
from tidegate.sidecar.core.cluster.load import Load
from tidegate.sidecar.core.cluster.view import Channel
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.exchange import Exchange, Request, State
from tidegate.sidecar.core.sessions.apis import Kind, SessionEffect


def channel(channel_id: int, node_id: int) -> Channel:
    return Channel(channel_id=channel_id, node_id=NodeId(node_id), established=Seq(1), position=-1, load=Load())


class Line:
    """A connection to broker 1, and another channel to broker 2."""

    def __init__(self, *, connected: bool = True) -> None:
        self.connection = ClientConnection(1, NodeId(1))
        self.upstream = channel(1, 1)
        self.other = channel(2, 2)
        self._seq = 10
        if connected:
            self.connection.upstream_opened(self.upstream)

    def queue(self, kind: Kind, *, may_create: bool = False) -> Exchange:
        self._seq += 1
        request = Request(
            api_key=ApiKey.METADATA,
            api_version=1,
            kind=kind,
            session_effect=SessionEffect.BROKER,
            topics_end=int(may_create),
            payload=b"1234",
        )
        return self.connection.enqueue(request, 0, Seq(self._seq), 1.0)

    def plain(self) -> Exchange:
        request = Request(api_key=ApiKey.PRODUCE, api_version=1, kind=Kind.PLAIN, session_effect=SessionEffect.NONE)
        return self.connection.forward(request, 0, 1.0)

    def goes(self, exchange: Exchange, where: Channel) -> None:
        eligible = self.connection.eligible()
        assert eligible is not None
        assert eligible[0] is exchange
        self.connection.sent(exchange, where, 2.0)

    def answered(self, exchange: Exchange) -> None:
        if exchange.channel is self.upstream:
            assert self.connection.upstream_responded() is exchange
        self.connection.settle(exchange)
        self.connection.add_response(exchange, b"answer")


def test_a_read_alone_may_go_anywhere() -> None:
    line = Line()
    read = line.queue(Kind.READ)
    assert line.connection.eligible() == (read, None)


def test_a_read_waits_for_the_write_ahead_of_it() -> None:
    line = Line()
    write, read = line.queue(Kind.WRITE), line.queue(Kind.READ)
    line.goes(write, line.upstream)
    assert line.connection.eligible() is None
    line.answered(write)
    assert line.connection.eligible() == (read, None)


def test_a_read_follows_the_read_ahead_on_its_channel() -> None:
    line = Line()
    first, second = line.queue(Kind.READ), line.queue(Kind.READ)
    line.goes(first, line.other)
    assert line.connection.eligible() == (second, line.other)
    line.answered(first)
    assert line.connection.eligible() == (second, None)


def test_a_read_behind_reads_on_two_channels_follows_neither() -> None:
    line = Line()
    reads = [line.queue(Kind.READ) for _ in range(3)]
    line.goes(reads[0], line.other)
    line.goes(reads[1], line.upstream)  # it gave up waiting
    assert line.connection.eligible() is None
    line.answered(reads[0])
    assert line.connection.eligible() == (reads[2], line.upstream)


def test_a_write_never_overtakes_a_read_that_waits() -> None:
    line = Line()
    read, _write = line.queue(Kind.READ), line.queue(Kind.WRITE)
    assert line.connection.eligible() == (read, None)


def test_a_write_follows_only_reads_on_the_upstream_connection() -> None:
    upstream, routed = Line(), Line()
    for line, where in ((upstream, upstream.upstream), (routed, routed.other)):
        line.goes(line.queue(Kind.READ), where)
        line.queue(Kind.WRITE)
    assert upstream.connection.eligible() is not None
    assert routed.connection.eligible() is None


def test_nothing_follows_a_read_that_may_create_topics() -> None:
    for kind in (Kind.READ, Kind.WRITE):
        line = Line()
        creator, later = line.queue(Kind.READ, may_create=True), line.queue(kind)
        line.goes(creator, line.upstream)
        assert line.connection.eligible() is None
        line.answered(creator)
        assert line.connection.eligible() == (later, None)


def test_nothing_follows_a_read_that_may_be_refused() -> None:
    for kind in (Kind.READ, Kind.WRITE):
        line = Line()
        stamped, later = line.queue(Kind.READ), line.queue(kind)
        stamped.stamp = ConsistencyState(consistency_token=7)
        line.goes(stamped, line.upstream)
        assert line.connection.eligible() is None
        line.answered(stamped)
        assert line.connection.eligible() == (later, None)


def test_a_read_that_creates_topics_keeps_its_place() -> None:
    line = Line()
    creator, later = line.queue(Kind.READ, may_create=True), line.queue(Kind.READ)
    line.goes(creator, line.upstream)
    line.connection.upstream_responded()
    line.connection.settle(creator)
    creator.creates = True
    line.connection.requeue(creator, 3.0)
    assert line.connection.eligible() == (creator, None)
    line.goes(creator, line.upstream)
    assert line.connection.eligible() == (later, line.upstream), "it is a read like others now"


def test_a_repeated_read_captures_a_new_bound() -> None:
    line = Line()
    read = line.queue(Kind.READ)
    line.goes(read, line.other)
    line.connection.settle(read)
    line.connection.requeue(read, 3.0)
    assert read.bound is None
    assert read.channel is None
    assert line.connection.front is read


@pytest.mark.row("3.1")
def test_responses_leave_in_the_order_of_the_requests() -> None:
    line = Line()
    read, plain = line.queue(Kind.READ), line.plain()
    assert line.connection.upstream_responded() is plain, "it overtook the held read"
    assert not line.connection.is_next(plain)
    line.connection.add_response(plain, b"12345")
    assert line.connection.waiting_bytes == 5
    assert list(line.connection.take_ready()) == []
    line.goes(read, line.upstream)
    line.answered(read)
    assert list(line.connection.take_ready()) == [read, plain]
    assert line.connection.waiting_bytes == 0
    assert line.connection.in_flight == 0


def test_the_next_plain_response_is_delivered_at_once() -> None:
    line = Line()
    plain = line.plain()
    assert line.connection.upstream_responded() is plain
    assert line.connection.is_next(plain)
    line.connection.delivered(plain)
    assert line.connection.in_flight == 0


def test_a_response_out_of_order_is_not_delivered() -> None:
    line = Line()
    line.queue(Kind.READ)
    plain = line.plain()
    with pytest.raises(AssertionError, match="order of requests"):
        line.connection.delivered(plain)


def test_only_the_front_of_the_queue_may_go() -> None:
    line = Line()
    line.queue(Kind.READ)
    second = line.queue(Kind.READ)
    with pytest.raises(AssertionError, match="only the front"):
        line.connection.sent(second, line.upstream, 1.0)


@pytest.mark.row("3.7")
def test_nothing_is_accepted_behind_a_write_that_waits() -> None:
    line = Line()
    line.queue(Kind.READ)
    assert line.connection.room() > 0
    write = line.queue(Kind.WRITE)
    assert not line.connection.room() > 0
    line.goes(line.connection.front or write, line.upstream)
    line.goes(write, line.upstream)
    assert line.connection.room() > 0


@pytest.mark.row("3.6")
@pytest.mark.row("3.7")
def test_the_limits_stop_reading_from_the_client() -> None:
    line = Line()
    line.queue(Kind.READ)
    line.connection.add_response(line.plain(), b"123456")
    connection = line.connection
    connection.in_flight_max, connection.waiting_bytes_max = 3, 6
    assert connection.room() == 1
    connection.in_flight_max = 2
    assert connection.room() == 0, "two are in flight"
    connection.in_flight_max, connection.waiting_bytes_max = 3, 5
    assert connection.room() == 0, "six bytes wait"


def test_an_unexpected_response_belongs_to_no_exchange() -> None:
    assert Line().connection.upstream_responded() is None


def test_loads_count_requests_in_flight_until_the_end() -> None:
    line = Line(connected=False)
    line.plain()
    assert line.upstream.load.in_flight == 0, "nowhere yet"
    line.connection.upstream_opened(line.upstream)
    assert line.upstream.load.in_flight == 1
    line.plain()
    read = line.queue(Kind.READ)
    line.goes(read, line.other)
    assert (line.upstream.load.in_flight, line.other.load.in_flight) == (2, 1)
    line.connection.upstream_responded()
    assert line.upstream.load.in_flight == 1
    line.connection.close()
    assert (line.upstream.load.in_flight, line.other.load.in_flight) == (0, 0)


def test_time_behind_a_write_does_not_count() -> None:
    line = Line()
    line.queue(Kind.READ)
    assert line.queue(Kind.READ).eligible_ms == 1.0
    line.queue(Kind.WRITE)
    assert line.queue(Kind.READ).eligible_ms == 0.0


def test_the_position_shown_on_a_connection_never_decreases() -> None:
    line = Line()
    line.connection.upstream_reported(7)
    line.connection.upstream_reported(5)
    assert line.upstream.position == 7


def test_an_undelivered_response_is_waited_for() -> None:
    line = Line()
    line.plain()
    assert line.connection.upstream_responded() is not None
    assert not line.connection.only_reads_wait


def test_a_closing_client_gets_acknowledgements_behind_its_held_read() -> None:
    line = Line()
    line.queue(Kind.READ)
    assert line.connection.only_reads_wait
    produce = line.plain()
    line.connection.upstream_responded()
    line.connection.add_response(produce, b"acknowledged")
    assert not line.connection.only_reads_wait


def test_a_read_goes_through_its_states_and_cannot_skip_one() -> None:
    line = Line()
    read = line.queue(Kind.READ)
    with pytest.raises(AssertionError, match="QUEUED cannot become READY"):
        line.connection.add_response(read, b"answer")
    for step, state in (
        (lambda: line.goes(read, line.other), State.SENT),
        (lambda: line.connection.settle(read), State.SETTLED),
        (lambda: line.connection.requeue(read, 2.0), State.QUEUED),
        (lambda: line.goes(read, line.upstream), State.SENT),
        (lambda: line.answered(read), State.READY),
        (lambda: list(line.connection.take_ready()), State.DELIVERED),
    ):
        step()
        assert read.state is state


def test_a_closed_connection_says_so_and_is_no_load_any_more() -> None:
    line = Line()
    line.connection.sent(line.queue(Kind.READ), line.upstream, 1.0)
    assert (line.connection.closed, line.upstream.load.in_flight) == (False, 1)
    line.connection.close()
    assert (line.connection.closed, line.upstream.load.in_flight) == (True, 0)
