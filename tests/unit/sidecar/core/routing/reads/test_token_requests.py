"""The tokens of sessions: what they include, and which ones a session takes from elsewhere."""

from tests.unit.sidecar.core.conversation import Conversation, quorum
from tests.unit.sidecar.core.routing.reads.steps import away
from tests.unit.sidecar.core.routing.starts import at_rest
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.events import LoginRefused
from tidegate.sidecar.core.cluster.probes.settings import ProbeSettings
from tidegate.sidecar.core.routing.settings import GateSettings

METADATA, CREATE = ApiKey.METADATA, ApiKey.CREATE_TOPICS
TIMEOUT_MS = GateSettings().wait_timeout_ms


def test_a_session_at_rest_tells_its_token_at_once() -> None:
    talk = Conversation()
    at_rest(talk, 1, 2)
    assert talk.token() == ["token: 10"]


def test_the_token_after_a_write_includes_it() -> None:
    talk = Conversation()
    at_rest(talk, 1, 2)
    talk.request(talk.client(1), CREATE)
    talk.respond(talk.last[-1])
    assert talk.token() == []
    assert talk.head(quorum(11)) == ["token: 11"]


def test_the_token_after_a_read_includes_what_it_showed() -> None:
    talk = Conversation()
    at_rest(talk, 1, 2)
    client = talk.client(1)
    talk.request(client, METADATA)
    talk.head(quorum(10))
    talk.shows(1, 10)
    talk.respond(talk.last[-1])
    assert talk.token() == []
    assert talk.head(quorum(12)) == ["token: 12"]


def test_a_busy_session_does_not_delay_its_token() -> None:
    talk = Conversation()
    at_rest(talk, 1, 2)
    writer = talk.client(1)
    while talk.head_probes:
        talk.head_response(quorum(10))
    talk.request(writer, CREATE)
    talk.respond(talk.last[-1])
    talk.token()
    while not talk.head_probes:
        talk.wait(3)
    talk.request(writer, CREATE)
    talk.respond(talk.last[-1])
    assert talk.head_response(quorum(11)) == ["token: 11"]


def test_a_token_from_elsewhere_binds_its_session_only() -> None:
    talk = Conversation()
    at_rest(talk, 1, 2)
    other = talk.client(1, session="other")
    talk.request(other, METADATA)
    talk.head(quorum(10))
    talk.shows(1, 10)
    talk.respond(talk.last[-1])
    talk.shows(1, 10)
    assert talk.token("service", merged=12) == []
    assert talk.head(quorum(12)) == ["token: 12"]
    assert talk.request(other, METADATA) == ["send Metadata upstream"]
    assert talk.request(talk.client(1), METADATA) == []
    assert talk.shows(1, 12) == ["release Metadata: proven (broker behind)", "send Metadata upstream"]


def test_an_earlier_token_does_not_take_a_session_back() -> None:
    talk = Conversation()
    at_rest(talk, 1, 2)
    assert talk.token(merged=3) == ["token: 10"]


def test_a_token_that_was_never_reached_is_refused() -> None:
    talk = Conversation()
    at_rest(talk, 1, 2)
    assert talk.token(merged=2**62) == []
    assert talk.head(quorum(11)) == ["token: UNREACHED"]
    assert talk.token() == ["token: 10"], "the session is as it was"


def test_without_a_head_the_token_of_a_write_is_refused_in_time() -> None:
    talk = Conversation()
    at_rest(talk, 1, 2)
    talk.request(talk.client(1), CREATE)
    talk.respond(talk.last[-1])
    assert talk.token() == []
    assert talk.core.wakeup_ms() <= talk.now_ms + TIMEOUT_MS
    assert talk.wait(TIMEOUT_MS) == ["token: UNCONFIRMED"]


def test_another_log_starts_the_request_again() -> None:
    talk = Conversation()
    at_rest(talk, 1, 2)
    assert talk.token(merged=11) == []
    assert "token: 3" not in talk.head(quorum(3, epoch=6)), "of the former log"


def test_the_number_of_waiting_requests_is_limited() -> None:
    talk = Conversation(settings=GateSettings(held_requests_max=5))
    at_rest(talk, 1, 2)
    for _ in range(5):
        assert talk.token(merged=11) == []
    assert talk.token(merged=11)[0] == "token: UNCONFIRMED"


def test_without_positions_a_token_is_passed_on_and_binds_nothing():
    talk = Conversation()
    talk.up(1, at=None)
    assert talk.token() == ["token: 0"]
    assert talk.token(merged=2**62) == [f"token: {2**62}"]
    assert talk.token() == ["token: 0"], "nobody has checked it"


def test_a_sidecar_that_cannot_log_in_tells_no_token():
    talk = Conversation()
    talk.up(1, at=10)
    talk(LoginRefused(1, "wrong password"))
    assert talk.token() == []
    assert talk.wait(TIMEOUT_MS) == ["token: UNCONFIRMED"]


def test_while_the_controllers_are_away_a_new_session_has_the_highest_position_as_its_token():
    talk = Conversation(brokers=1, probe_settings=ProbeSettings(timeout_ms=2500))
    talk.up(1, at=10)
    away(talk, 1, at=12)
    assert talk.token() == ["token: 12"]
