"""After an ACL that was acknowledged at once, checks spare the next read of its session the wait for a record."""

import pytest

from tests.unit.sidecar.core.conversation import quorum
from tests.unit.sidecar.core.routing.starts import ACLS, METADATA
from tests.unit.sidecar.core.routing.writes.steps import grants, patient, reload, wait_until, writes
from tidegate.codec.error_codes import ErrorCode
from tidegate.sidecar.core.routing.settings import Barrier
from tidegate.sidecar.core.routing.writes.write import Write
from tidegate.sidecar.core.routing.writes.write_barrier import ACCESS_WRITES_MAX

ASKED, ENFORCED, SENT = ["ask 1: DescribeAcls"], {"resources": [{}]}, "send Metadata upstream"
ACL = {"creations": [{"resource_name": "orders"}]}


def granted(count=1, **settings):
    """So many ACLs were acknowledged, up to offset 11."""
    talk = patient(Barrier.ON_USE, **settings)
    for _ in range(count):
        grants(talk, talk.client(1))
    talk.head(quorum(11))
    talk.settle()
    return talk


def reads(talk):
    return talk.request(talk.client(1), METADATA)


def test_brokers_are_probed_for_it_only_once_one_has_shown_it():
    talk = granted()
    assert talk.core.gate.wanted_probes() == (set(), False)
    talk.wait(1000)
    assert talk.shows(1, 11) == ASKED
    (write,) = talk.core.gate.purgatory.of_kind(Write)
    assert write.awaited_brokers == {1, 2}


def test_a_read_waits_until_every_broker_has_passed_the_check():
    talk = granted()
    assert talk.shows(1, 11) + talk.shows(2, 11) == [*ASKED, "ask 2: DescribeAcls"]
    assert SENT not in reads(talk) + talk.shows(1, 11) + talk.answers(2, ENFORCED) + talk.answers(1, {})
    assert talk.wait(1000) == ASKED
    assert SENT in talk.answers(1, ENFORCED)
    assert not talk.core.gate.purgatory.of_kind(Write)


def test_after_the_timeout_the_brokers_count_that_have_passed():
    talk = patient(Barrier.ON_USE)
    grants(talk, talk.client(1))
    since_ms = talk.now_ms
    talk.head(quorum(11))
    talk.shows(1, 11)
    talk.shows(2, 11)
    talk.answers(1, ENFORCED)
    assert SENT not in reads(talk) + talk.shows(1, 11) + wait_until(talk, since_ms + 2999)
    assert SENT in talk.wait(1)


@pytest.mark.parametrize(("count", "asked"), [(ACCESS_WRITES_MAX, ACCESS_WRITES_MAX), (ACCESS_WRITES_MAX + 1, 0)])
def test_a_few_in_a_row_are_checked_and_of_more_none(count, asked):
    talk = granted(count, brokers=1)
    assert talk.shows(1, 11) + talk.settle() == ASKED * asked


def test_a_long_response_is_read_in_pieces_before_the_check():
    talk = patient(Barrier.ON_USE, brokers=1)
    talk.write(talk.client(1), ACLS, ACL, {"results": [{"error_message": "x" * 10_000}] * 2})
    talk.head(quorum(11))
    assert (talk.shows(1, 11), talk.settle()) == ([], ASKED)


@pytest.mark.parametrize(("barrier", "error"), [(Barrier.NONE, "NONE"), (Barrier.ON_USE, "INVALID_REQUEST")])
def test_nothing_is_checked_without_a_barrier_or_a_change(barrier, error):
    talk = patient(barrier, brokers=1)
    assert talk.write(talk.client(1), ACLS, ACL, {"results": [{"error_code": ErrorCode[error]}]}) == ["deliver"]
    talk.head(quorum(11))
    assert reads(talk) + talk.shows(1, 11) == []
    assert SENT in talk.shows(1, 12)


@pytest.mark.parametrize("barrier", [Barrier.NONE, Barrier.ON_USE])
def test_an_acl_that_was_not_checked_does_not_keep_later_ones_from_being_proven(barrier):
    talk = patient(barrier, brokers=1)
    talk.write(talk.client(1), ACLS, ACL, {"results": [{"error_code": ErrorCode.INVALID_REQUEST}]})
    reload(talk, write_barrier=Barrier.ON_USE)
    talk.head(quorum(10))
    talk.shows(1, 11)
    grants(talk, talk.client(1))
    talk.head(quorum(12))
    assert reads(talk) + talk.shows(1, 12) == ASKED
    assert SENT in talk.answers(1, ENFORCED)


def test_other_writes_are_not_checked_for_reads():
    talk = granted(brokers=1)
    writes(talk, talk.client(1))
    talk.head(quorum(12))
    assert talk.shows(1, 12) == ASKED
