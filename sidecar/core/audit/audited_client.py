"""Turns the requests and responses of one client connection into events for the audit log.

An event is a dict with the fields of the audit log, except for the time, which the caller adds. If the response is
missing or malformed, the event has no ``error`` field. If the request cannot be parsed, the event has no resource. The
event is still produced in both cases.
"""

from collections.abc import Generator, Iterator
from contextlib import suppress
from itertools import islice
from typing import Any, Final

from tidegate.codec import CodecError
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.frames import FrameReader
from tidegate.codec.headers import client_id_of, peek_request, request_body_offset, response_body_offset
from tidegate.codec.pausing import Pausing
from tidegate.codec.piecewise import read_piecewise
from tidegate.codec.registry import request_table, response_table
from tidegate.codec.schema import Message
from tidegate.sidecar.core.audit.logins import Logins
from tidegate.sidecar.core.audit.refusals import is_refused, refused
from tidegate.sidecar.core.audit.resources import Body, error, written
from tidegate.sidecar.core.sessions.apis import GATED_READS, api_name

Event = dict[str, Any]
Events = Generator[Event | None, None, None]
"""A generator of events. It yields None when the caller should yield to the event loop, as in `codec.pausing`."""

RESOURCES_MAX: Final = 10_000
"""The maximum number of events for one request. If there are more resources, one further event says ``incomplete``."""


class AuditedClient:
    """Produces the audit events for one client connection.

    Args:
        connection: the fields that all events of the connection share, which are the client, listener and
            certificate.
    """

    __slots__ = ("_connection", "_logins")

    def __init__(self, connection: Event) -> None:
        self._connection = connection
        self._logins = Logins()

    def request(self, payload: bytes, correlation_id: int, response: bytes, response_version: int) -> Events:
        """Yields the audit events for one request. Logins, metadata writes and unauthorized reads produce events.

        Args:
            payload: the request, or only its beginning. Its correlation id is ignored.
            correlation_id: the correlation id that the client has sent.
            response: the response. It is empty if there is none, or if it was forwarded without being parsed.
            response_version: the API version of the response, which may differ from the version of the request.
        """
        api_key, api_version, _ = peek_request(payload)
        client_id = None
        with suppress(CodecError):
            client_id = client_id_of(payload)
        if api_key in GATED_READS:
            if not (yield from is_refused(response, api_key, response_version)):
                return
            name, resources = "refused_read", refused((yield from _response_body(response, api_key, response_version)))
        else:
            asked = yield from _request_body(payload)
            answered = yield from _response_body(response, api_key, response_version)
            if api_key in (ApiKey.SASL_HANDSHAKE, ApiKey.SASL_AUTHENTICATE):
                for login in self._login(api_key, asked, answered):
                    yield self._login_event({"client_id": client_id} | login)
                return
            unread = iter([error(answered.get("error_code"))])
            name, resources = "write", written(api_key, asked, answered) if asked else unread
        event = {
            "event": name,
            **self._connection,
            **self._logins.identity,
            "client_id": client_id,
            "api": api_name(api_key),
            "api_version": api_version,
            "correlation_id": correlation_id,
        }
        for resource in islice(resources, RESOURCES_MAX):
            yield event | resource
        if next(resources, None) is not None:
            yield event | {"incomplete": True}

    def raw_tokens(self, frames: bytes, *, from_broker: bool) -> Iterator[Event]:
        """Parses the raw SASL tokens that follow SaslHandshake v0, and yields a login event once the login is
        complete.
        """
        for token in FrameReader(len(frames)).feed(frames):
            if from_broker:
                yield from map(self._login_event, self._logins.received(token))
            else:
                self._logins.sent(token)

    def closed(self) -> Iterator[Event]:
        """Yields an event for a login that was still in progress when the connection closed, if there was one."""
        yield from map(self._login_event, self._logins.ended(None))

    def _login_event(self, login: Event) -> Event:
        # Leave out the connection's identity, because it may come from an earlier login.
        return {"event": "login"} | self._connection | login

    def _login(self, api_key: int, asked: Body, answered: Body) -> Iterator[Event]:
        logins, error_code = self._logins, answered.get("error_code")
        if api_key == ApiKey.SASL_HANDSHAKE:
            logins.begin(asked.get("mechanism", ""))
        else:
            logins.sent(asked.get("auth_bytes", b""))
        if error_code:
            yield from logins.ended(error_code)
        elif api_key == ApiKey.SASL_AUTHENTICATE and error_code is not None:
            yield from logins.received(answered["auth_bytes"])


def _request_body(payload: bytes) -> Pausing[Body]:
    """Returns the decoded body of a request, or an empty dict if the request is malformed, truncated or of an unknown
    version.

    Raises:
        codec.CodecError: the payload is too short for the API key, the version and the correlation id.
    """
    api_key, api_version, _ = peek_request(payload)
    with suppress(CodecError):
        return (yield from _body(payload, request_body_offset(payload), request_table(api_key), api_version))
    return {}


def _response_body(payload: bytes, api_key: int, api_version: int) -> Pausing[Body]:
    """Returns the decoded body of a response, or an empty dict if the response is missing, malformed or of an unknown
    version.
    """
    with suppress(CodecError):
        start = response_body_offset(payload, api_key, api_version)
        return (yield from _body(payload, start, response_table(api_key), api_version))
    return {}


def _body(payload: bytes, start: int, table: Message, api_version: int) -> Pausing[Body]:
    # Brokers ignore bytes after the body, so a client must not be able to hide a request from the audit log with such
    # bytes.
    body, _ = yield from read_piecewise(payload, start, table, api_version)
    return body
