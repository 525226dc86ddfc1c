"""The mailbox in which a child sidecar leaves its reports."""

import os
from contextlib import closing

import pytest

from tidegate.child_sidecar.mailbox import CONTENT_BYTES_MAX, Mailbox, MailboxWriter


@pytest.fixture
def mailbox():
    with closing(Mailbox()) as opened:
        yield opened


def child_posts(mailbox, *reports):
    writer = MailboxWriter([os.dup(end) for end in mailbox.ends])
    with closing(writer):
        for report in reports:
            writer.post(**report)


def test_keeps_the_latest_of_each_kind(mailbox):
    child_posts(mailbox, {"is_ready": True}, *({"secrets": f"{number}{'x' * 1000}"} for number in range(1000)))
    assert list(mailbox.drain()) == [{"is_ready": True, "secrets": f"999{'x' * 1000}"}]
    assert mailbox.peek() == {}


def test_report_is_claimed_once_for_each_child(mailbox):
    for _ in range(2):
        child_posts(mailbox, {"is_ready": True}, {"secrets": "secret"}, {"why_no_head": "no ACL"})
        assert mailbox.claim() == [{"is_ready": True}, {"why_no_head": "no ACL"}]
        assert mailbox.claim() == []
        assert len(list(mailbox.drain())) == 1


def test_readiness_withdraws_a_rejection(mailbox):
    child_posts(mailbox, {"rejected_login": "wrong password"}, {"is_ready": True})
    assert mailbox.claim() == [{"is_ready": True}]


def test_oversized_report_harms_no_other(mailbox, caplog):
    child_posts(mailbox, {"secrets": "short"}, {"secrets": "x" * CONTENT_BYTES_MAX}, {"is_ready": True})
    assert mailbox.peek() == {"secrets": "short", "is_ready": True}
    assert "too large" in caplog.text
    assert "xxx" not in caplog.text
