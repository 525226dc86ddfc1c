"""Turns the requests of one client connection, with their responses, into events of the audit log.

An event is a dict with the fields of the audit log; the caller adds the time. Without a response, or with a malformed
one, it has no error; a request that cannot be read names no resource. Neither makes an event disappear.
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
"""Events; None is a pause, as in `codec.pausing`."""

RESOURCES_MAX: Final = 10_000
"""The maximum number of events for one request; then one says that there are more."""


class AuditedClient:
    """One client connection.

    Args:
        connection: the fields that all its events share: client, listener and certificate.
    """

    __slots__ = ("_connection", "_logins")

    def __init__(self, connection: Event) -> None:
        self._connection = connection
        self._logins = Logins()

    def request(self, payload: bytes, correlation_id: int, response: bytes, response_version: int) -> Events:
        """Yields the events of a request: a login, a metadata write, or a read that was refused.

        Args:
            payload: the request, perhaps only its beginning, with any correlation id.
            correlation_id: the client's own.
            response: empty if there is none, or if it is forwarded unread.
            response_version: API version of the response, which may differ from that of the request.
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
        """Reads the raw SASL tokens that follow SaslHandshake v0; yields the login once it is complete."""
        for token in FrameReader(len(frames)).feed(frames):
            if from_broker:
                yield from map(self._login_event, self._logins.received(token))
            else:
                self._logins.sent(token)

    def closed(self) -> Iterator[Event]:
        """Yields the login that had no outcome when the connection ended."""
        yield from map(self._login_event, self._logins.ended(None))

    def _login_event(self, login: Event) -> Event:
        # Without the identity, which may be that of an earlier login.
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
    """Returns a decoded request; empty if it is malformed, cut off, or of an unknown version."""
    api_key, api_version, _ = peek_request(payload)
    with suppress(CodecError):
        return (yield from _body(payload, request_body_offset(payload), request_table(api_key), api_version))
    return {}


def _response_body(payload: bytes, api_key: int, api_version: int) -> Pausing[Body]:
    """Returns a decoded response; empty if there is none, or if it is malformed or of an unknown version."""
    with suppress(CodecError):
        start = response_body_offset(payload, api_key, api_version)
        return (yield from _body(payload, start, response_table(api_key), api_version))
    return {}


def _body(payload: bytes, start: int, table: Message, api_version: int) -> Pausing[Body]:
    # Brokers ignore bytes after the body, so these must not hide what it says.
    body, _ = yield from read_piecewise(payload, start, table, api_version)
    return body
