"""A minimal HTTP server for the admin listeners. It handles one request per connection, with limits on size and time.

h11 parses the requests. `sidecar.net.admin.server` and `backend.net.admin` decide the response for each path.
"""

import asyncio
import gzip
import logging
import os
import socket
from collections.abc import Callable, Coroutine, Mapping, Sequence
from dataclasses import dataclass, field, replace
from email.utils import formatdate
from http import HTTPStatus
from ipaddress import IPv6Address, ip_address
from typing import Any, Final
from urllib.parse import parse_qsl, urlsplit

import h11

log = logging.getLogger("tidegate.admin")

ANY_IPV4: Final = "0.0.0.0"  # noqa: S104 - bound only if a wildcard address is configured
HEAD_BYTES_MAX: Final = 16_384
"""The maximum size of the request line and the headers together."""
BODY_BYTES_MAX: Final = 16_384
"""Once a request's body exceeds this size, the server ignores the rest of the body."""
CONNECTIONS_MAX: Final = 100
"""With more connections than this, the oldest is closed. So open connections cannot lock out a health check."""
EXCHANGE_TIMEOUT_S: Final = 30.0
"""The maximum lifetime of a connection."""
CLOSE_TIMEOUT_S: Final = 1.0
"""How long `HttpServer.close` waits for responses to be sent."""
GZIP_LEVEL: Final = 3
"""A low level, because compression runs on the event loop.

The default level would take three times as long, and would save only another tenth of the size.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Request:
    """A parsed HTTP request.

    Attributes:
        path: the path of the URL, without scheme, host and query.
        query: the last value of each parameter. A value may be empty.
        headers: the headers by their names in lower case. A repeated header has its last value.
        body: the body, or only its beginning if it is longer than `BODY_BYTES_MAX`.
        is_to_loopback: whether the client has connected to a loopback address of this machine.
    """

    method: str
    path: str
    query: Mapping[str, str]
    headers: Mapping[bytes, bytes]
    body: bytes
    is_to_loopback: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class Response:
    """An HTTP response. The server adds the headers Content-Length, Date and Connection."""

    status: HTTPStatus
    content_type: str
    body: bytes
    headers: Mapping[str, str] = field(default_factory=dict)


def compressed(response: Response, request: Request) -> Response:
    """Returns a copy of the response. Its body is compressed if the request's Accept-Encoding names gzip."""
    headers = {**response.headers, "Vary": "Accept-Encoding"}
    if b"gzip" not in request.headers.get(b"accept-encoding", b""):
        return replace(response, headers=headers)
    body = gzip.compress(response.body, GZIP_LEVEL)
    return replace(response, body=body, headers={**headers, "Content-Encoding": "gzip"})


class HttpServer:
    """An HTTP server that listens on one host and port.

    Args:
        respond: takes a request, and returns either the response or a coroutine that returns the response.
    """

    def __init__(self, respond: Callable[[Request], Response | Coroutine[Any, Any, Response]]) -> None:
        self.respond = respond
        self.connections: dict[Connection, None] = {}
        self.closed = False
        self._servers: list[asyncio.Server] = []

    async def start(self, host: str, port: int, inherited: Sequence[socket.socket] = ()) -> None:
        """Starts to listen on `host` and `port`. Raises OSError if the address cannot be bound.

        `inherited` has sockets that are already bound to this address, which are used instead of new sockets. The host
        ``::`` stands for all IPv6 and IPv4 addresses, or only for the IPv4 addresses on a machine without IPv6.
        """
        loop = asyncio.get_running_loop()
        for listening in inherited:
            self._servers.append(await loop.create_server(lambda: Connection(self), sock=listening))
        if is_any_ipv6(host):
            await self._add_missing_families(port, inherited)
        elif not inherited:
            await self._listen(host, port)

    async def _add_missing_families(self, port: int, inherited: Sequence[socket.socket]) -> None:
        # Each family has its own socket. An inherited socket may serve only one family, which cannot be changed once
        # it is bound.
        serves_ipv6 = any(each.family == socket.AF_INET6 for each in inherited)
        if not serves_ipv6 and has_ipv6():
            await self._listen("::", port)
            serves_ipv6 = True
        if any(map(accepts_ipv4, inherited)):
            return
        try:
            await self._listen(ANY_IPV4, port)
        except OSError as error:
            if not serves_ipv6:
                raise
            log.warning("admin.bind ([::]:%d) serves only IPv6, not IPv4: %s", port, reason_of(error))

    async def _listen(self, host: str, port: int) -> None:
        self._servers.append(await asyncio.get_running_loop().create_server(lambda: Connection(self), host, port))

    def copy_sockets(self) -> list[socket.socket]:
        """Returns duplicates of the listening sockets."""
        return [socket.socket(fileno=socket.dup(each.fileno())) for server in self._servers for each in server.sockets]

    async def close(self) -> None:
        """Stops listening, and closes the connections once their responses are sent."""
        self.closed = True
        for server in self._servers:
            server.close()
        for connection in self.connections:
            connection.transport.close()
        if ends := [connection.lost for connection in self.connections]:
            await asyncio.wait(ends, timeout=CLOSE_TIMEOUT_S)
            for connection in self.connections:
                connection.transport.abort()
            await asyncio.wait(ends)


def is_any_ipv6(host: str) -> bool:
    """Returns whether `host` is the IPv6 wildcard address ``::``, in any notation."""
    try:
        return IPv6Address(host).is_unspecified
    except ValueError:
        return False


def has_ipv6() -> bool:
    """Returns whether this process can listen on the IPv6 wildcard address ``::``.

    The kernel may lack IPv6, or a service manager may forbid it.
    """
    try:
        with socket.socket(socket.AF_INET6) as trial:
            trial.bind(("::", 0))
    except OSError:
        return False
    return True


def accepts_ipv4(wildcard: socket.socket) -> bool:
    """Returns whether a socket that is bound to a wildcard address accepts IPv4 connections."""
    return wildcard.family == socket.AF_INET or not wildcard.getsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY)


def reason_of(error: OSError) -> str | None:
    """Returns the operating system's message for an error from binding a socket, such as "Address already in use".

    asyncio's own message would repeat the address.
    """
    return os.strerror(error.errno) if error.errno and error.errno > 0 else error.strerror


class Connection(asyncio.Protocol):
    """The connection of one HTTP client. It reads one request and sends one response.

    Attributes:
        lost: a future that is completed when the connection has ended.
    """

    def __init__(self, server: HttpServer) -> None:
        self.transport: asyncio.Transport
        self.lost: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._server = server
        self._timeout: asyncio.TimerHandle
        self._http = h11.Connection(h11.SERVER, max_incomplete_event_size=HEAD_BYTES_MAX)
        self._head: h11.Request | None = None
        self._body = b""
        self._is_complete = False
        self._responding: asyncio.Task[Response] | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Starts the timer that limits how long this connection can stay open. If the server now has too many
        connections, the oldest connection is aborted.
        """
        self.transport = transport  # type: ignore[assignment]  # of a stream, asyncio gives a Transport
        self._timeout = asyncio.get_running_loop().call_later(EXCHANGE_TIMEOUT_S, self.transport.abort)
        connections = self._server.connections
        connections[self] = None
        if self._server.closed:
            self.transport.abort()
        elif len(connections) > CONNECTIONS_MAX:
            next(each for each in connections if not each.transport.is_closing()).transport.abort()

    def data_received(self, data: bytes) -> None:
        """Parses the received bytes, and sends the response as soon as the request is complete. If the request's body
        exceeds `BODY_BYTES_MAX`, the response is sent without waiting for the rest.

        Any further bytes are ignored.
        """
        if self._is_complete:
            return
        self._http.receive_data(data)
        try:
            while not self._is_complete and (event := self._http.next_event()) is not h11.NEED_DATA:
                if isinstance(event, h11.Request):
                    self._head = event
                elif isinstance(event, h11.Data):
                    self._body += event.data
                self._is_complete = isinstance(event, h11.EndOfMessage) or len(self._body) > BODY_BYTES_MAX
        except h11.RemoteProtocolError as error:
            self._is_complete = True
            status = HTTPStatus(error.error_status_hint)
            self._send(Response(status=status, content_type="text/plain", body=f"{status.phrase}\n".encode()))
        else:
            if self._is_complete and self._head is not None:
                self._respond(_request(self._head, self._body, self.transport.get_extra_info("sockname")))

    def connection_lost(self, exc: Exception | None) -> None:
        """Removes the connection from its server."""
        self._timeout.cancel()
        if self._responding is not None:
            self._responding.cancel()
        self._server.connections.pop(self, None)
        self.lost.set_result(None)

    def _respond(self, request: Request) -> None:
        response = self._server.respond(request)
        if isinstance(response, Response):
            self._send(response)
            return
        self._responding = asyncio.get_running_loop().create_task(response)
        self._responding.add_done_callback(self._send_later)

    def _send_later(self, responding: asyncio.Task[Response]) -> None:
        if not responding.cancelled():
            self._send(responding.result())

    def _send(self, response: Response) -> None:
        fields = {
            "Content-Type": response.content_type,
            "Content-Length": str(len(response.body)),
            "Date": formatdate(usegmt=True),
            "Connection": "close",
            **response.headers,
        }
        status = response.status
        with_body = self._head is None or self._head.method != b"HEAD"
        head = h11.Response(status_code=status.value, reason=status.phrase, headers=list(fields.items()))
        for event in (head, h11.Data(data=response.body if with_body else b""), h11.EndOfMessage()):
            self.transport.write(self._http.send(event) or b"")
        # Let the client close first. Data that arrives after a full close would cause a TCP reset, and the client could
        # lose the response.
        self.transport.write_eof()


def _request(head: h11.Request, body: bytes, local_address: tuple[Any, ...] | None) -> Request:
    target = head.target.decode("ascii")
    try:
        parts = urlsplit(target)
        path, query = parts.path, dict(parse_qsl(parts.query, keep_blank_values=True))
    except ValueError:
        path, query = target, {}
    return Request(
        method=head.method.decode("ascii"),
        path=path,
        query=query,
        headers=dict(head.headers),
        body=body,
        is_to_loopback=local_address is not None and _is_loopback(local_address[0]),
    )


def _is_loopback(host: str) -> bool:
    address = ip_address(host)
    # A socket for both families, such as systemd's, reports 127.0.0.1 as ::ffff:127.0.0.1.
    mapped = address.ipv4_mapped if isinstance(address, IPv6Address) else None
    return (mapped or address).is_loopback
