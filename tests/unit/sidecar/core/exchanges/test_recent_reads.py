"""What is kept of the last reads and writes."""

from dataclasses import asdict

import pytest

from tests.unit.sidecar.core.exchanges.line import Line, follows
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.view import Broker
from tidegate.sidecar.core.exchanges.recent_reads import RecentReads
from tidegate.sidecar.core.exchanges.recent_writes import RecentWrites
from tidegate.sidecar.core.sessions.apis import Kind
from tidegate.sidecar.core.sessions.bounds import AcknowledgedWrite, Bound, BoundReport, WaitReason

WRITE = AcknowledgedWrite(ApiKey.CREATE_TOPICS, "app", 0.5)
BROKER = Broker(node_id=1, visible=12, versions={})
OWN_WRITE, EARLIER_READ, NEW_SESSION = WaitReason.OWN_WRITE, WaitReason.EARLIER_READ, WaitReason.NEW_SESSION


@pytest.mark.parametrize("is_direct", [True, False])
@pytest.mark.parametrize(
    ("bound", "shown"),
    [
        (Bound(), (-1, None, None)),
        (Bound(visible=11, report=BoundReport(why=OWN_WRITE, write=WRITE)), (11, OWN_WRITE, WRITE)),
        (Bound(visible=11, report=BoundReport(why=EARLIER_READ, write=WRITE)), (11, EARLIER_READ, None)),
    ],
)
def test_a_read_looks_the_same_on_either_path(bound, shown, is_direct):
    recent, line = RecentReads(), Line()
    exchange = follows(line)
    if not is_direct:
        recent.decided(exchange, bound, {1: BROKER}, 3.0, "forward", line.upstream, None)
    recent.answered(exchange, bound, BROKER, 8.0)
    (read,) = recent.latest()
    assert (read.offset, read.why, read.write) == shown
    assert (read.decided_ms, read.waited_ms, read.answered_ms, read.held_why) == (3, 0, 8, None)
    assert (read.decision, read.node_id, read.brokers) == ("forward", 1, {1: BROKER})


def test_a_read_that_failed_before_the_head_was_known_shows_why_it_needed_that():
    recent = RecentReads()
    bound = Bound(visible=11, strict_seq=4, report=BoundReport(head_why=NEW_SESSION))
    recent.decided(Line().queue(Kind.READ), bound, {}, 41.0, "error", None, NEW_SESSION)
    expected = {"offset": -1, "why": NEW_SESSION, "waited_ms": 40, "node_id": None, "answered_ms": None}
    assert expected.items() <= asdict(recent.latest()[0]).items()


def test_reads_on_the_fast_path_do_not_displace_those_that_needed_a_decision():
    recent, line = RecentReads(), Line()
    for now_ms in range(10, 120):
        recent.decided(follows(line), Bound(), {}, now_ms, "route", line.other, None)
        recent.answered(follows(line), Bound(), BROKER, now_ms)
    assert [read.decided_ms for read in recent.latest()] == [*range(119, 19, -1), *[3] * 20]


def test_the_last_twenty_writes_are_kept():
    recent, write = RecentWrites(), Line().queue(Kind.WRITE)
    for now_ms in range(25):
        recent.add(write, {}, now_ms)
    assert [(each.decided_ms, each.waited_ms) for each in recent.kept] == [(now_ms, 0) for now_ms in range(5, 25)]
