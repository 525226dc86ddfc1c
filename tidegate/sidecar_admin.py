"""Sends blocking HTTP requests to the admin listener of a running sidecar, using only the standard library."""

import json
from http import HTTPStatus
from importlib import import_module
from typing import Any, Final
from urllib.parse import quote, urlsplit

from tidegate.context import ConsistencyContext

TIMEOUT_S: Final = 5.0
TOKEN_TIMEOUT_S: Final = 30.0
"""The timeout for requests to `/token`. It is longer, because the sidecar may have to wait for the cluster."""
RESPONSE_BYTES_MAX: Final = 64 << 20
REMOTE_REFUSAL: Final = (
    "serves only /livez, /readyz and /metrics at an address that is not loopback: set admin.token_file and send that "
    "admin token, or set admin.allow_remote_without_token to true and send SIGHUP to the sidecar"
)
"""The end of a sentence about a sidecar that has no admin token, and has responded with status 403."""


class SidecarUnreachable(ConnectionError):
    """An HTTP request to a sidecar has failed. Either no sidecar responds at the address, or the sidecar requires a
    valid admin token and did not get one. The exception's message tells the user what to do.
    """


def import_for_requests() -> None:
    """Imports the modules that are needed to send an HTTP request, so that a later request does not have to import
    anything.

    Call this before a background thread sends requests. If the program forked during an import in that thread, the new
    process would inherit the module's lock in the locked state.
    """
    import_module("http.client")
    # `socket` looks up this codec for each host.
    "".encode("idna")


class SidecarAdmin:
    """An HTTP client for the admin listener of a sidecar.

    Args:
        address: `HOST:PORT` or `http://HOST:PORT`.
        token: the admin token from the sidecar's `admin.token_file`, if the sidecar has one.

    Raises:
        ValueError: the address is invalid.
    """

    def __init__(self, address: str, token: str | None = None) -> None:
        url = urlsplit(address if "//" in address else f"//{address}")
        if url.scheme not in ("", "http") or not url.hostname or url.port is None or url.path.strip("/"):
            raise ValueError(f"must be HOST:PORT or http://HOST:PORT, the admin address of a sidecar, not {address!r}")
        self.address = url.netloc
        self._host, self._port = url.hostname, url.port
        # A token that was read from a file may still end with a newline.
        self._headers = {} if token is None else {"Authorization": f"Bearer {token.rstrip()}".encode()}

    def request(self, path: str, body: str | None = None, *, timeout_s: float = TIMEOUT_S) -> tuple[int, Any]:
        """Sends an HTTP request, and returns the status code and the parsed JSON body of the response.

        Args:
            body: the body of a POST request. If it is None, the request is a GET.

        Raises:
            SidecarUnreachable: the request has failed. The message has the reason.
        """
        # Imported here, because it would account for half of the time of `import tidegate`.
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
            wrong = "rejected the admin token" if self._headers else "requires an admin token"
            raise SidecarUnreachable(f"the sidecar at {self.address} {wrong}: pass the one in its admin.token_file")
        if response.status == HTTPStatus.FORBIDDEN and "allow_remote_without_token" in str(document):
            raise SidecarUnreachable(f"the sidecar at {self.address} {REMOTE_REFUSAL}")
        return response.status, document

    def not_a_sidecar_error(self) -> SidecarUnreachable:
        """Returns an exception which says that the server at this address is not a sidecar. Callers raise it after an
        unexpected response.
        """
        return SidecarUnreachable(f"{self.address} is not the admin listener of a sidecar: pass the address of one")

    def context(self, session: str = "service", merged: ConsistencyContext | None = None) -> ConsistencyContext:
        """Returns the newest metadata offset that the clients of `session` have seen, according to the sidecar. A
        session is a named group of the sidecar's clients.

        Args:
            session: the name of the session, which is a group of clients that see each other's writes.
            merged: a context to add to the session first. Later reads of its clients return no older metadata.

        Raises:
            ValueError: `merged` belongs to another cluster, or the cluster has never reached its offset, or the
                session does not exist.
            TimeoutError: the sidecar does not know the offset yet, because it has not reached the cluster.
            SidecarUnreachable: the request has failed. The message has the reason.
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
