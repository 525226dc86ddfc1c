"""Which attempts a controller admits, and their field in the request header."""

import pytest

from tidegate.backend.net.controller.attempts import ATTEMPT_TAG, Attempts, LateCopies, attempt_tags, read_attempt
from tidegate.codec import CodecError

EPOCH = 7
LOG_END = 100


def registered(broker_epoch):
    attempts = Attempts()
    attempts.advance_to(broker_epoch)
    return attempts


@pytest.mark.parametrize(("leader_epoch", "is_admitted"), [(EPOCH - 1, False), (EPOCH, True), (EPOCH + 1, False)])
def test_only_own_epoch(leader_epoch, is_admitted):
    assert LateCopies(EPOCH).admit(1, registered(30).begin(leader_epoch), LOG_END) == is_admitted


def test_copy_is_late_after_its_repetition():
    copies = LateCopies(EPOCH)
    attempts = registered(30)
    first = attempts.begin(EPOCH)
    attempts.give_up(first)
    assert copies.admit(1, first, LOG_END)
    assert copies.admit(1, attempts.begin(EPOCH), LOG_END)
    assert not copies.admit(1, first, LOG_END)
    assert copies.admit(2, first, LOG_END)


def test_refused_request_supersedes_no_other():
    attempts = registered(30)
    lost = attempts.begin(EPOCH)
    refused = attempts.begin(EPOCH)
    attempts.give_up(lost)
    repetition = attempts.begin(EPOCH)
    attempts.give_up(refused)
    assert attempts.begin(EPOCH) == repetition


def test_registration_supersedes_the_former_process():
    copies = LateCopies(EPOCH)
    former = registered(30)
    former.give_up(former.begin(EPOCH))
    copies.record_registration(1, 31)
    assert not copies.admit(1, former.begin(EPOCH), LOG_END)
    assert copies.admit(1, registered(31).begin(EPOCH), LOG_END)


def test_new_process_overtakes_at_the_same_offset():
    copies = LateCopies(EPOCH)
    former = registered(30)
    former.give_up(former.begin(EPOCH))
    assert copies.admit(1, former.begin(EPOCH), LOG_END)
    new = registered(30)
    assert not copies.admit(1, new.begin(EPOCH), LOG_END)
    new.give_up(new.begin(EPOCH))
    assert copies.admit(1, new.begin(EPOCH), LOG_END)


def test_offset_of_another_log_locks_nobody_out():
    copies = LateCopies(EPOCH)
    assert not copies.admit(1, registered(LOG_END + 1).begin(EPOCH), LOG_END)
    assert copies.admit(1, registered(LOG_END).begin(EPOCH), LOG_END)


def test_older_broker_is_admitted():
    copies = LateCopies(EPOCH)
    copies.record_registration(1, 30)
    assert copies.admit(1, read_attempt({}), LOG_END)


def test_field():
    attempts = registered(30)
    attempts.give_up(attempts.begin(EPOCH))
    attempt = attempts.begin(EPOCH)
    content = bytes.fromhex("00000007 000000000000001e 0000000000000001")
    assert attempt_tags(attempt) == {10_000: content}
    assert read_attempt({ATTEMPT_TAG: content + b"later"}) == attempt
    with pytest.raises(CodecError):
        read_attempt({ATTEMPT_TAG: content[:-1]})
