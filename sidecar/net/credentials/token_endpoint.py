"""Requests an access token from an OAuth token endpoint, with the client credentials grant (RFC 6749, 4.4).

The functions block. The endpoint's response may contain secrets, so error messages quote only its status and its error
code.
"""

import base64
import http.client
import re
import ssl
import urllib.request
from typing import Any, Final
from urllib.parse import quote, quote_plus, urlencode, urlsplit

from tidegate.config.advice import OF_CONFIG_FILE, Advice
from tidegate.config.clients.kcat_lines import backslash_advice
from tidegate.config.files import SECRET_BYTES_MAX, read_secret
from tidegate.config.sidecar import Sasl, Ssl
from tidegate.config.tls import client_context
from tidegate.config.values import HostPort
from tidegate.sidecar.net.credentials.jwt import json_object
from tidegate.sidecar.net.credentials.token_renewal import NoToken
from tidegate.sidecar.net.tls import SELF_SIGNED

_OAUTH_ERROR: Final = re.compile(r"(invalid|unauthorized|unsupported|access|server|temporarily)_[a-z_]{1,20}")
_NOT_RETRIED: Final = frozenset({*range(300, 408), *range(409, 416), 501, 505})
"""The HTTP statuses that are not retried.

These are the statuses that Kafka's HttpJwtRetriever does not retry, and redirects, which the sidecar does not follow.
"""
_REJECTED: Final = frozenset({400, 401, 403})
_NOT_ABOUT_THE_CLIENT: Final = frozenset({"invalid_scope", "invalid_target", "unsupported_grant_type"})


class ClientRejected(NoToken):
    """Raised when the token endpoint refuses a request, and the client id or the client secret may be the cause."""


class TokenEndpoint:
    """Requests tokens, and finds out whether the endpoint wants the client id and the client secret form-encoded.

    RFC 6749, 2.3.1, requires that encoding, but many issuers do not decode. So after a rejection, the other form is
    tried once, and is kept if it works. Settings from a Kafka client's properties are sent only as that client would
    send them.
    """

    def __init__(self, sasl: Sasl, advice: Advice) -> None:
        self._sasl = sasl
        self._advice = advice
        self._encodes = False

    def request(self) -> bytes:
        """Requests a token, and returns the endpoint's JSON response. See `request_token` for the errors."""
        sasl, encodes = self._sasl, self._encodes
        try:
            return request_token(sasl, self._advice, encodes=encodes)
        except ClientRejected:
            if self._advice.origin.form != "keys" or _login(sasl, encodes=True) == _login(sasl, encodes=False):
                raise
        response = request_token(sasl, self._advice, encodes=not encodes)
        self._encodes = not encodes
        return response


class _Handler(urllib.request.HTTPSHandler, urllib.request.HTTPHandler):
    """A urllib handler with separate timeouts for connecting and for reading.

    urllib has only one timeout. This handler uses that timeout for connecting, and ``read_timeout_s`` afterwards.
    """

    def __init__(self, context: ssl.SSLContext, read_timeout_s: float) -> None:
        super().__init__(context=context)
        self._read_timeout_s = read_timeout_s

    def do_open(self, http_class: Any, req: urllib.request.Request, **arguments: Any) -> http.client.HTTPResponse:
        """Sends the HTTP request, and switches to the read timeout as soon as the connection is open."""
        read_timeout_s = self._read_timeout_s

        class Connection(http_class):  # type: ignore[misc]  # HTTPConnection or HTTPSConnection
            def connect(self) -> None:
                super().connect()
                self.sock.settimeout(read_timeout_s)

        return super().do_open(Connection, req, **arguments)


def _login(sasl: Sasl, *, encodes: bool) -> str:
    """Returns the client id and the client secret in the form for HTTP's Basic authentication."""
    assert sasl.client_id, "validated by the configuration"
    assert sasl.client_secret_file, "validated by the configuration"
    parts = sasl.client_id, read_secret(sasl.client_secret_file, "client_secret_file")
    return base64.b64encode(":".join(map(quote_plus, parts) if encodes else parts).encode()).decode()


def prepare_request(
    sasl: Sasl, *, encodes: bool = False
) -> tuple[urllib.request.OpenerDirector, urllib.request.Request]:
    """Builds the HTTP request for a token, and the urllib opener that sends the request.

    The files are read on every call, so that a replaced client secret or CA certificate takes effect.

    Raises:
        ConfigError: a file cannot be used.
    """
    assert sasl.token_endpoint, "validated by the configuration"
    # This opener does not follow redirects, because a redirect would send the secret to another server.
    opener, url = urllib.request.OpenerDirector(), urlsplit(sasl.token_endpoint)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if url.scheme == "https":
        context = client_context(
            Ssl(
                ca_file=sasl.token_endpoint_ca_file,
                ca_password_file=sasl.token_endpoint_ca_password_file,
                verify_hostname=sasl.token_endpoint_verify_hostname,
            )
        )
        if not HostPort(url.hostname or "", 0).is_loopback:
            opener.add_handler(urllib.request.ProxyHandler())
    opener.add_handler(_Handler(context, sasl.token_read_timeout_ms / 1000))
    opener.add_handler(urllib.request.UnknownHandler())
    login = _login(sasl, encodes=encodes)
    form = {"grant_type": "client_credentials"} | ({"scope": sasl.scope} if sasl.scope else {})
    form |= (parameter.partition("=")[::2] for parameter in sasl.token_parameters)
    headers = {"Authorization": f"Basic {login}", "Accept": "application/json", "User-Agent": "tidegate"}
    body = urlencode(form, quote_via=quote).encode()
    return opener, urllib.request.Request(sasl.token_endpoint, body, headers)  # noqa: S310 - HTTP only


def request_token(sasl: Sasl, advice: Advice = OF_CONFIG_FILE, *, encodes: bool = False) -> bytes:
    """Requests a token from the endpoint, and returns the JSON response, which contains `access_token`.

    Args:
        encodes: form-encode the client id and the client secret.

    Raises:
        NoToken: the request has failed. The error is retriable if Kafka's client would retry, unless the endpoint's
            certificate is not trusted.
        ConfigError: a file cannot be used.
    """
    opener, request = prepare_request(sasl, encodes=encodes)
    endpoint = f"the token endpoint at {request.host}"
    try:
        with opener.open(request, timeout=sasl.token_connect_timeout_ms / 1000) as response:
            status, content = response.status, response.read(SECRET_BYTES_MAX + 1)
            is_cut_off = not content or (bool(response.length) and len(content) <= SECRET_BYTES_MAX)
    except OSError as error:
        cause = error.reason if isinstance(error, urllib.error.URLError) else error
        if isinstance(cause, ssl.SSLCertVerificationError):
            raise NoToken(f"{endpoint} is not trusted ({cause.verify_message}); {_remedy(cause, advice)}") from None
        raise NoToken(f"{endpoint} does not respond: {cause}", is_retriable=True) from None
    except (http.client.HTTPException, ValueError) as error:
        is_retriable = isinstance(error, http.client.HTTPException)
        raise NoToken(f"the request to {endpoint} failed: {type(error).__name__}", is_retriable=is_retriable) from None
    fields, is_success = json_object(content), status in (200, 201)
    if is_success and "access_token" in fields:
        return bytes(content)
    code = _OAUTH_ERROR.fullmatch(str(fields.get("error")))
    is_retriable = is_cut_off if is_success else status not in _NOT_RETRIED
    remedy = "" if is_retriable else "; check its URL, the client's id and secret, and the scope"
    if not is_retriable and sasl.client_secret_file:
        remedy += backslash_advice(read_secret(sasl.client_secret_file, "client_secret_file"), "secret")
    reason = f"{endpoint} responds with HTTP {status} and {code[0] if code else 'no token'}{remedy}"
    if status in _REJECTED and not (code and code[0] in _NOT_ABOUT_THE_CLIENT):
        raise ClientRejected(reason)
    raise NoToken(reason, is_retriable=is_retriable)


def _remedy(error: ssl.SSLCertVerificationError, advice: Advice) -> str:
    if error.verify_code == SELF_SIGNED:
        return advice.trust_self_signed(is_issuer=True)
    return advice.use_name_of_issuer() if "mismatch" in (error.verify_message or "") else advice.trust_issuer()
