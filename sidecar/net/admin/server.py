"""The sidecar's admin HTTP server. It serves the status page, the metrics, the health checks and the JSON reports.

All paths except `/token` are read-only.

If an admin token is configured, requests need ``Authorization: Bearer TOKEN``. Three paths are exempt. An orchestrator
checks `/livez` and `/readyz` without secrets, and `/readyz` then omits the reasons. The page at `/` contains no data,
and asks the user for the admin token.

If no admin token is configured, two rules apply:

- A remote client, which is one that has not connected to a loopback address, gets only what probes and Prometheus need,
  unless `admin.allow_remote_without_token` is set. The address that counts is the sidecar's end of the connection.
- The JSON reports and `/token` are served only if the Host header has an IP address or a known name. Otherwise any web
  page could read them through a browser on this machine, by using a name that resolves to the loopback address (DNS
  rebinding).
"""

import hmac
import ipaddress
import json
import socket
from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any, Final
from urllib.parse import urlsplit

from tidegate.config.values import HostPort
from tidegate.runtime.http_server import HttpServer, Request, Response, compressed, reason_of
from tidegate.runtime.required_guarantee import parse_required
from tidegate.sidecar.net.admin import page
from tidegate.sidecar.net.admin.reports import Readiness
from tidegate.sidecar_admin import REMOTE_REFUSAL

_PATHS_WITHOUT_TOKEN: Final = frozenset({"/", "/livez", "/readyz"})
_REMOTE_PATHS: Final = frozenset({"/livez", "/metrics", "/readyz"})
_CLUSTER_REPORTS: Final = frozenset({"/brokers", "/head", "/summary"})
_METRICS_TYPE: Final = "text/plain; version=0.0.4; charset=utf-8"
_HTML_TYPE: Final = "text/html; charset=utf-8"
_JSON_TYPE: Final = "application/json; charset=utf-8"


@dataclass(frozen=True, slots=True, kw_only=True)
class Sources:
    """The functions that the admin server calls to get the content of its responses. Their results are not cached.

    Attributes:
        documents: for each path, a function that returns a JSON value.
        token: handles `/token`. It takes a session's name and the posted consistency token, if any. It returns the HTTP
            status and the JSON object.
        refresh_cluster_state: updates what the sidecar knows of the cluster. It is awaited before `/brokers`, `/head`
            or `/summary` is built, and before `/readyz` checks a required guarantee while `Readiness.doubt` is set.
    """

    metrics: Callable[[], bytes]
    readiness: Callable[[], Readiness]
    documents: Mapping[str, Callable[[], Any]]
    token: Callable[[str, str | None], Awaitable[tuple[HTTPStatus, Any]]]
    refresh_cluster_state: Callable[[], Awaitable[None]] | None = None


class AdminBindError(Exception):
    """The admin server cannot listen on its address."""


class Admin:
    """The HTTP server for the status page, the metrics, the health checks and the JSON reports.

    Attributes:
        token: the bearer token that requests need, or None if they need no token.
        allows_remote: whether remote clients get all paths if `token` is None.
        hosts: the names that are allowed in the Host header if `token` is None. An IP address is always allowed.
    """

    def __init__(
        self,
        bind: HostPort,
        sources: Sources,
        token: str | None = None,
        hosts: frozenset[str] = frozenset(),
        *,
        allows_remote: bool = False,
    ) -> None:
        self.token = token
        self.allows_remote = allows_remote
        self.hosts = hosts | {"localhost", bind.host}
        self._bind = bind
        self._sources = sources
        self._page = page.load(("/metrics", "/readyz", *sources.documents))
        self._server = HttpServer(self._respond)

    async def start(self, inherited: Sequence[socket.socket] = ()) -> None:
        """Starts to listen. If ``inherited`` has sockets for the server's address, they are used instead of new
        sockets.

        Raises:
            AdminBindError: the address cannot be bound. The message includes the operating system's reason.
        """
        try:
            await self._server.start(self._bind.host, self._bind.port, inherited)
        except OSError as error:
            raise AdminBindError(f"cannot listen on {self._bind}: {reason_of(error)}") from error

    def copy_sockets(self) -> list[socket.socket]:
        """Returns duplicates of the listening sockets."""
        return self._server.copy_sockets()

    async def close(self) -> None:
        """Closes the listener and its connections."""
        await self._server.close()

    def _respond(self, request: Request) -> Response | Coroutine[Any, Any, Response]:
        sources, path = self._sources, request.path
        if not self._is_authorized(request) and path not in _PATHS_WITHOUT_TOKEN:
            error = "unauthorized: send the token in admin.token_file, as Authorization: Bearer TOKEN"
            return _json({"error": error}, HTTPStatus.UNAUTHORIZED, {"WWW-Authenticate": "Bearer"})
        if self._is_restricted(request) and path not in _REMOTE_PATHS:
            return _json({"error": f"forbidden: this sidecar {REMOTE_REFUSAL}"}, HTTPStatus.FORBIDDEN)
        paths = {"/metrics", "/token", *_PATHS_WITHOUT_TOKEN, *sources.documents}
        if path not in paths:
            return _json({"error": "no such path", "paths": sorted(paths)}, HTTPStatus.NOT_FOUND)
        methods = ("GET", "HEAD", "POST") if path == "/token" else ("GET", "HEAD")
        if request.method not in methods:
            allowed = ", ".join(methods)
            return _json({"error": f"{path} allows {allowed}"}, HTTPStatus.METHOD_NOT_ALLOWED, {"Allow": allowed})
        match path:
            case "/":
                headers = self._page.headers
                return Response(status=HTTPStatus.OK, content_type=_HTML_TYPE, body=self._page.body, headers=headers)
            case "/metrics":
                metrics = Response(status=HTTPStatus.OK, content_type=_METRICS_TYPE, body=sources.metrics())
                return compressed(metrics, request)
            case "/livez":
                return _json({"status": "live"})
            case "/readyz":
                return self._readiness(request)
            case _ if self.token is None and not self._is_known_host(
                request.headers.get(b"host", b"").decode("latin-1")
            ):
                error = "unknown host name: use an IP address or localhost, or configure admin.token_file"
                return _json({"error": error}, HTTPStatus.MISDIRECTED_REQUEST)
            case "/token":
                return self._token(request)
            case _ if path in _CLUSTER_REPORTS and sources.refresh_cluster_state is not None:
                return _after(sources.refresh_cluster_state, lambda: _json(sources.documents[path]()))
            case _:
                return _json(sources.documents[path]())

    def _readiness(self, request: Request) -> Response | Coroutine[Any, Any, Response]:
        sources = self._sources
        readiness = sources.readiness()
        required = request.query.get("require_guarantee")
        if required is None:
            return self._readyz(readiness, request)
        try:
            name = parse_required(required)
        except ValueError as error:
            return _json({"error": str(error)}, HTTPStatus.BAD_REQUEST)
        if readiness.doubt is None or sources.refresh_cluster_state is None:
            return self._readyz(readiness.requiring(name), request)
        # An idle sidecar would take up to half a minute to notice that a metadata offset has moved.
        return _after(sources.refresh_cluster_state, lambda: self._readyz(sources.readiness().requiring(name), request))

    def _readyz(self, readiness: Readiness, request: Request) -> Response:
        row = readiness.row() if self._is_authorized(request) else {"ready": readiness.ready}
        if self._is_restricted(request):
            row = {field: value for field, value in row.items() if field != "reasons"}
        return _json(row, HTTPStatus.OK if readiness.ready else HTTPStatus.SERVICE_UNAVAILABLE)

    async def _token(self, request: Request) -> Response:
        text = request.body.decode("latin-1") if request.method == "POST" else None
        status, document = await self._sources.token(request.query.get("session") or "service", text)
        return _json(document, status)

    def _is_known_host(self, host_header: str) -> bool:
        try:
            host = urlsplit(f"//{host_header}").hostname or ""
            return host in self.hosts or bool(ipaddress.ip_address(host))
        except ValueError:
            return False

    def _is_restricted(self, request: Request) -> bool:
        return self.token is None and not self.allows_remote and not request.is_to_loopback

    def _is_authorized(self, request: Request) -> bool:
        if self.token is None:
            return True
        return hmac.compare_digest(request.headers.get(b"authorization", b""), f"Bearer {self.token}".encode())


async def _after(refresh_cluster_state: Callable[[], Awaitable[None]], respond: Callable[[], Response]) -> Response:
    await refresh_cluster_state()
    return respond()


def _json(document: Any, status: HTTPStatus = HTTPStatus.OK, headers: Mapping[str, str] | None = None) -> Response:
    return Response(status=status, content_type=_JSON_TYPE, body=json.dumps(document).encode(), headers=headers or {})
