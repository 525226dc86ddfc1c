"""Which attempts a controller admits, and their field in the request header."""

import random

import pytest

from tidegate.backend.net.controller.attempts import (
    ATTEMPT_TAG,
    AWAITED_MAX,
    Attempts,
    LateCopies,
    attempt_tags,
    read_attempt,
)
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
    lost, *_, refused = (attempts.begin(EPOCH) for _ in range(AWAITED_MAX + 2))
    attempts.give_up(lost)
    repetition = attempts.begin(EPOCH)
    attempts.give_up(refused)
    assert len(repetition.awaited) == AWAITED_MAX
    assert attempts.begin(EPOCH).sequence == repetition.sequence


@pytest.mark.parametrize("seed", range(20))
def test_refuses_exactly_the_superseded_copies(seed):
    chance = random.Random(seed)
    copies = LateCopies(EPOCH)
    attempts = registered(30)
    waiting = []
    given_up = []
    superseded = set()
    # Each copy in the network, with the attempts that were given up before it was sent.
    network = []
    for _ in range(300):
        step = chance.choice(["send", "give up", "arrive"])
        if step == "send":
            waiting.append(attempts.begin(EPOCH))
            network.append((waiting[-1], tuple(given_up)))
        elif step == "give up" and waiting:
            given_up.append(waiting.pop(chance.randrange(len(waiting))))
            attempts.give_up(given_up[-1])
        elif step == "arrive" and network:
            attempt, earlier = network.pop(chance.randrange(len(network)))
            assert copies.admit(1, read_attempt(attempt_tags(attempt)), LOG_END) == (attempt not in superseded)
            superseded.update(earlier)
            if attempt in waiting:
                waiting.remove(attempt)
                attempts.finish(attempt)
    assert superseded


def test_awaited_id_of_a_former_process_is_late():
    copies = LateCopies(EPOCH)
    former = registered(30).begin(EPOCH)
    attempts = registered(31)
    assert attempts.begin(EPOCH).id == former.id
    attempts.give_up(attempts.begin(EPOCH))
    assert copies.admit(1, attempts.begin(EPOCH), LOG_END)
    assert not copies.admit(1, former, LOG_END)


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
    attempts.begin(EPOCH)
    attempts.give_up(attempts.begin(EPOCH))
    attempt = attempts.begin(EPOCH)
    content = bytes.fromhex("00000007 000000000000001e 0000000000000001 0000000000000002 01 0000000000000000")
    assert attempt_tags(attempt) == {10_000: content}
    assert read_attempt({ATTEMPT_TAG: content + b"later"}) == attempt
    with pytest.raises(CodecError):
        read_attempt({ATTEMPT_TAG: content[:-1]})
