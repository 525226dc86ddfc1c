"""Requests to the admin listener of a running sidecar. Blocking, with the standard library only."""

import json
from http import HTTPStatus
from importlib import import_module
from typing import Any, Final
from urllib.parse import quote, urlsplit

from tidegate.context import ConsistencyContext

TIMEOUT_S: Final = 5.0
TOKEN_TIMEOUT_S: Final = 30.0
"""For `/token`, where the sidecar may wait for the cluster."""
RESPONSE_BYTES_MAX: Final = 64 << 20


class SidecarUnreachable(ConnectionError):
    """No sidecar responds at the address, or none that accepts the token; the text says what to do."""


def import_for_requests() -> None:
    """Imports all that a request would import, for a thread that must not hold a module's lock during a fork."""
    import_module("http.client")
    # `socket` looks up this codec for each host.
    "".encode("idna")


class SidecarAdmin:
    """The admin listener of a sidecar.

    Args:
        address: `HOST:PORT`, also with `http://` before it.
        token: the one in its `admin.token_file`, if it has one.

    Raises:
        ValueError: the address is invalid.
    """

    def __init__(self, address: str, token: str | None = None) -> None:
        url = urlsplit(address if "//" in address else f"//{address}")
        if url.scheme not in ("", "http") or not url.hostname or url.port is None or url.path.strip("/"):
            raise ValueError(f"must be HOST:PORT or http://HOST:PORT, the admin address of a sidecar, not {address!r}")
        self.address = url.netloc
        self._host, self._port = url.hostname, url.port
        # Read from the file, it may still end with a newline.
        self._headers = {} if token is None else {"Authorization": f"Bearer {token.rstrip()}".encode()}

    def request(self, path: str, body: str | None = None, *, timeout_s: float = TIMEOUT_S) -> tuple[int, Any]:
        """Return the status and the JSON value at a path.

        Args:
            body: what to send with POST; None: GET.

        Raises:
            SidecarUnreachable: with the reason.
        """
        # Half of the time that `import tidegate` would take.
        from http.client import HTTPConnection, HTTPException

        connection = HTTPConnection(self._host, self._port, timeout=timeout_s)
        try:
            connection.request("GET" if body is None else "POST", path, body, self._headers)
            response = connection.getresponse()
            document = json.loads(response.read(RESPONSE_BYTES_MAX) or "null")
        except OSError as error:
            reason = error.strerror or str(error) or type(error).__name__
            raise SidecarUnreachable(
                f"no sidecar responds at {self.address}: {reason}. Start one with `tidegate run`, "
                "or pass the address of its admin listener"
            ) from error
        except (HTTPException, ValueError, RecursionError) as error:
            raise self.not_a_sidecar_error() from error
        finally:
            connection.close()
        if response.status == HTTPStatus.UNAUTHORIZED:
            wrong = "rejected the token" if self._headers else "requires a token"
            raise SidecarUnreachable(f"the sidecar at {self.address} {wrong}: pass the one in its admin.token_file")
        return response.status, document

    def not_a_sidecar_error(self) -> SidecarUnreachable:
        """Return the error for a response that no sidecar sends."""
        return SidecarUnreachable(f"{self.address} is not the admin listener of a sidecar: pass the address of one")

    def context(self, session: str = "service", merged: ConsistencyContext | None = None) -> ConsistencyContext:
        """Return what the clients of a session have seen.

        Args:
            merged: from then on, their reads are no older than this.

        Raises:
            ValueError: `merged` is of another cluster, or was never reached; or there is no such session.
            TimeoutError: the sidecar does not know yet, because it has not reached the cluster.
            SidecarUnreachable: with the reason.
        """
        path = f"/token?session={quote(session, safe='')}"
        status, document = self.request(path, None if merged is None else str(merged), timeout_s=TOKEN_TIMEOUT_S)
        try:
            if status == HTTPStatus.OK:
                return ConsistencyContext.parse(document["token"])
            reason = str(document["error"])
        except (TypeError, KeyError, ValueError) as error:
            raise self.not_a_sidecar_error() from error
        raise TimeoutError(reason) if status == HTTPStatus.SERVICE_UNAVAILABLE else ValueError(reason)
