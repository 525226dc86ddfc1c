"""Logins, writes and refused reads of one connection, from their bytes to their events."""

from typing import Any, Final

import pytest

from tidegate.codec import encode_request, encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.frames import frame
from tidegate.codec.headers import RequestHeader, ResponseHeader, encode_request_header, encode_response_header
from tidegate.codec.pausing import PAUSE_BYTES, finish
from tidegate.sidecar.core.audit.audited_client import AuditedClient, Event
from tidegate.sidecar.core.audit.refusals import is_refused, may_be_refused

AT: Final[Event] = {"client": "192.0.2.1:5", "listener": "default", "certificate": None}
ALICE: Final = b"\0alice\0alice-secret"
SCRAM: Final = (b"n,,n=al=2Cice=3D,r=4f2a", b"r=4f2a91,s=QQ==,i=4096"), (b"c=biws,r=4f2a91,p=dHM=", b"v=rmF9pq==")
FAILED: Final = ErrorCode.SASL_AUTHENTICATION_FAILED


def request(key: int, version: int, body: dict[str, Any]) -> bytes:
    header = RequestHeader(api_key=key, api_version=version, correlation_id=7, client_id="app")
    return encode_request_header(header) + encode_request(key, version, body)


def response(key: int, version: int, body: dict[str, Any]) -> bytes:
    return encode_response_header(ResponseHeader(correlation_id=7), key, version) + encode_response(key, version, body)


class Conversation:
    """A client, whose events are compared without the fields that all have."""

    def __init__(self) -> None:
        self.client = AuditedClient(AT)

    def asks(self, key: int, version: int, asked: dict[str, Any], answered: dict[str, Any] | None) -> list[Event]:
        received = b"" if answered is None else response(key, version, answered)
        return self.events(self.client.request(request(key, version, asked), 7, received, version))

    def events(self, found: Any) -> list[Event]:
        events = [event for event in found if event is not None]
        assert all(event.items() >= AT.items() for event in events)
        known = AT.keys() | {"client_id"}
        return [{k: v for k, v in event.items() if k not in known} for event in events]

    def handshakes(self, mechanism: str, error: int = 0, version: int = 1) -> list[Event]:
        body = {"error_code": error, "mechanisms": []}
        return self.asks(ApiKey.SASL_HANDSHAKE, version, {"mechanism": mechanism}, body)

    def authenticates(self, message: bytes, answered: bytes = b"", error: int = 0) -> list[Event]:
        body = {"error_code": error, "error_message": None, "auth_bytes": answered}
        return self.asks(ApiKey.SASL_AUTHENTICATE, 2, {"auth_bytes": message}, body)

    def identity(self) -> Event:
        """Returns who the client is, as its next write has it."""
        (event,) = self.asks(ApiKey.UNREGISTER_BROKER, 0, {"broker_id": 1}, {"error_code": 0})
        return {name: event[name] for name in ("principal", "token_id") if name in event}


def test_a_login_names_the_principal() -> None:
    at = Conversation()
    assert at.handshakes("PLAIN") == []
    assert at.authenticates(ALICE) == [
        {"event": "login", "mechanism": "PLAIN", "principal": "User:alice", "error": "NONE"}
    ]
    assert at.identity() == {"principal": "User:alice"}
    at.handshakes("PLAIN")
    assert at.authenticates(b"\0bob\0x", error=FAILED) == [
        {"event": "login", "mechanism": "PLAIN", "principal": "User:bob", "error": "SASL_AUTHENTICATION_FAILED"}
    ]
    assert at.identity() == {"principal": "User:alice"}


def test_scram_logs_in_with_its_last_message() -> None:
    at = Conversation()
    at.handshakes("SCRAM-SHA-256")
    assert at.authenticates(*SCRAM[0]) == []
    assert at.identity() == {}
    (login,) = at.authenticates(*SCRAM[1])
    assert (login["principal"], login["error"]) == ("User:al,ice=", "NONE")


def test_a_delegation_token_is_no_user() -> None:
    at = Conversation()
    at.handshakes("SCRAM-SHA-512")
    at.authenticates(b"n,,n=t1,r=4f2a,tokenauth=true", SCRAM[0][1])
    at.authenticates(*SCRAM[1])
    assert at.identity() == {"token_id": "t1"}


def test_other_mechanisms_name_nobody() -> None:
    at = Conversation()
    at.handshakes("OAUTHBEARER")
    assert at.authenticates(b"n,,\x01auth=Bearer x\x01\x01", b'{"status":"invalid_token"}') == []
    assert at.authenticates(b"\x01", error=FAILED) == [
        {"event": "login", "mechanism": "OAUTHBEARER", "error": "SASL_AUTHENTICATION_FAILED"}
    ]


@pytest.mark.parametrize("message", [b"alice\0alice-secret", b"alice-secret", b"\0alice\0alice-secret\0x", b"\xff" * 9])
def test_a_malformed_login_shows_nothing(message: bytes) -> None:
    at = Conversation()
    at.handshakes("PLAIN")
    assert at.authenticates(message, error=FAILED) == [
        {"event": "login", "mechanism": "PLAIN", "error": "SASL_AUTHENTICATION_FAILED"}
    ]


def test_refused_handshakes_are_logins() -> None:
    at = Conversation()
    assert at.handshakes("CRAM-MD5", ErrorCode.UNSUPPORTED_SASL_MECHANISM) == [
        {"event": "login", "mechanism": "CRAM-MD5", "error": "UNSUPPORTED_SASL_MECHANISM"}
    ]
    assert at.authenticates(ALICE, error=ErrorCode.ILLEGAL_SASL_STATE) == [
        {"event": "login", "error": "ILLEGAL_SASL_STATE"}
    ]


def test_raw_tokens_are_read_too() -> None:
    at = Conversation()
    at.handshakes("PLAIN", version=0)
    assert at.events(at.client.raw_tokens(frame(ALICE), from_broker=False)) == []
    (login,) = at.events(at.client.raw_tokens(frame(b""), from_broker=True))
    assert (login["principal"], login["error"]) == ("User:alice", "NONE")
    assert at.events(at.client.closed()) == []


def test_an_abandoned_login_has_no_error() -> None:
    at = Conversation()
    at.handshakes("PLAIN")
    assert at.asks(ApiKey.SASL_AUTHENTICATE, 2, {"auth_bytes": ALICE}, None) == []
    assert at.events(at.client.closed()) == [{"event": "login", "mechanism": "PLAIN", "principal": "User:alice"}]


def test_bytes_after_a_request_hide_nothing() -> None:
    key, topics = ApiKey.CREATE_TOPICS, {"topics": [{"name": "a"}]}
    about = {"event": "write", "api": "CreateTopics", "api_version": 7, "correlation_id": 7}
    named = about | {"resource_type": "TOPIC", "resource_name": "a"}
    at, asked = Conversation(), request(key, 7, topics)
    assert at.events(at.client.request(asked + b"x", 7, response(key, 7, topics), 7)) == [named | {"error": "NONE"}]
    assert at.events(at.client.request(asked, 7, b"malformed", 7)) == [named]
    assert at.events(at.client.request(asked[:-9], 7, b"", 7)) == [about]


@pytest.mark.ci
def test_long_requests_are_read_in_pieces() -> None:
    at, names = Conversation(), [{"name": f"topic-{number}"} for number in range(10_005)]
    asked, answered = (make(ApiKey.CREATE_TOPICS, 7, {"topics": names}) for make in (request, response))
    found = list(at.client.request(asked, 7, answered, 7))
    assert found.count(None) > 50
    assert len(found) - found.count(None) == 10_001
    assert found[-1] is not None
    assert found[-1]["incomplete"]


@pytest.mark.parametrize("version", [0, 8, 12])
def test_responses_about_all_topics_are_not_searched(version: int) -> None:
    long = bytes(PAUSE_BYTES + 1)
    for names, searched in (([], False), ([{"name": "a"}], True)):
        asked = request(ApiKey.METADATA, version, {"topics": names})
        assert may_be_refused(asked, long) is searched
        assert not may_be_refused(asked, b"\0\0\0\7\0\0")
        assert may_be_refused(asked, b"\0\0\0\7\0\x1d")


def test_only_refused_reads_are_events() -> None:
    at, names = Conversation(), {"topics": [{"name": "a"}, {"name": "b"}]}
    topics = [{"name": "a", "error_code": 0, "partitions": []}, {"name": "b", "error_code": 29, "partitions": []}]
    assert at.asks(ApiKey.METADATA, 12, names, {"brokers": [], "topics": topics[:1]}) == []
    assert at.asks(ApiKey.METADATA, 12, names, {"brokers": [], "topics": topics}) == [
        {
            "event": "refused_read",
            "api": "Metadata",
            "api_version": 12,
            "correlation_id": 7,
            "resource_type": "TOPIC",
            "resource_name": "b",
            "error": "TOPIC_AUTHORIZATION_FAILED",
        }
    ]


def test_every_long_response_to_another_read_is_searched():
    asked = request(ApiKey.DESCRIBE_CONFIGS, 4, {"resources": []})
    assert not may_be_refused(asked, bytes(PAUSE_BYTES))
    assert may_be_refused(asked, bytes(PAUSE_BYTES + 1))


def test_a_malformed_response_is_no_refusal():
    answered = response(ApiKey.METADATA, 12, {"topics": [{"name": "a", "error_code": 29}]})
    assert finish(is_refused(answered, ApiKey.METADATA, 12))
    assert not finish(is_refused(answered[:9], ApiKey.METADATA, 12))


def test_a_read_that_is_not_refused_is_not_decoded():
    names = {"topics": [{"name": f"topic-{number}"} for number in range(500)]}
    asked, answered = (make(ApiKey.METADATA, 12, names) for make in (request, response))
    search = list(is_refused(answered, ApiKey.METADATA, 12))
    assert list(AuditedClient(AT).request(asked, 7, answered, 12)) == search, "it takes no further pause"
