"""Which reads count as kept from a broker that lacked the session's own change."""

import pytest

from tests.unit.sidecar.core.conversation import Conversation, quorum
from tests.unit.sidecar.core.routing.test_gate import CREATE, METADATA, at_rest


def after_a_write(*, validate_only=False):
    """Brokers at offset 10, and a client of broker 1 whose write was acknowledged."""
    talk = Conversation()
    at_rest(talk, 1, 2)
    client = talk.client(1)
    talk.request(client, CREATE)
    talk.last[-1].request.validate_only = validate_only
    talk.respond(talk.last[-1])
    return talk, client


def routed(talk, client, *, at):
    talk.channel(2)
    talk.shows(2, at)
    assert talk.request(client, METADATA, may_create=True) == ["send Metadata to broker 2, read-only"]


@pytest.mark.parametrize(("shown", "prevented"), [(10, 1), (11, 0)])
def test_a_held_read_counts_if_a_probe_finds_its_broker_behind(shown, prevented):
    talk, client = after_a_write()
    talk.request(client, METADATA)
    talk.head(quorum(11))
    assert "send Metadata upstream" in talk.probed(1, shown) + talk.shows(1, 11)
    assert talk.prevented == prevented


@pytest.mark.parametrize(("shown", "validate_only", "prevented"), [(10, False, 1), (11, False, 0), (10, True, 0)])
def test_a_routed_read_counts_once_a_later_probe_finds_the_change_missing(shown, validate_only, prevented):
    talk, client = after_a_write(validate_only=validate_only)
    talk.head(quorum(11))
    routed(talk, client, at=11)
    assert talk.respond(talk.last[-1], creates=True) == ["send Metadata to broker 2"]
    assert talk.prevented == 0, "the position of broker 1 is older than the read"
    talk.shows(1, shown)
    assert talk.prevented == prevented
    assert not talk.core.gate.prevented.to_probe


def test_records_behind_the_change_do_not_count():
    talk, client = after_a_write()
    talk.head(quorum(11))
    talk.shows(1, 11)
    other = talk.client(2)
    talk.shows(2, 15)
    talk.request(other, METADATA)
    talk.respond(talk.last[-1])
    routed(talk, client, at=15)
    talk.shows(1, 14)
    assert talk.prevented == 0
