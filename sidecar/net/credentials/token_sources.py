"""Fetches one token: from a token endpoint (RFC 6749, 4.4), from a command, or from AWS's signer for Amazon MSK.

All of them block. What a source responds or prints may have secrets, so errors quote only its codes.
"""

import base64
import contextlib
import http.client
import json
import math
import os
import re
import shutil
import signal
import ssl
import subprocess
import threading
import time
import urllib.request
from collections.abc import Callable
from datetime import datetime
from functools import partial
from importlib.util import find_spec
from typing import Any, Final
from urllib.parse import urlencode, urlsplit

from tidegate.config.faults import ConfigError, Fault
from tidegate.config.files import SECRET_BYTES_MAX, decode, read_secret
from tidegate.config.sidecar import Sasl, Ssl
from tidegate.config.tls import client_context
from tidegate.config.values import HostPort
from tidegate.sidecar.net.credentials.sasl import BEARER_TOKEN
from tidegate.sidecar.net.credentials.token_renewal import NoToken, Token

ENDPOINT_TIMEOUT_S: Final = 10.0
COMMAND_TIMEOUT_S: Final = 25.0

_OAUTH_ERROR: Final = re.compile(r"(invalid|unauthorized|unsupported|access|server|temporarily)_[a-z_]{1,20}")


def token_source(sasl: Sasl) -> Callable[[], Token]:
    """Returns the function that fetches a token for these settings; nothing is fetched yet.

    Raises:
        ConfigError: a file, a program or a package is missing.
    """
    if sasl.token_endpoint is not None:
        _request(sasl)
        return partial(_from_endpoint, sasl)
    if sasl.token_command:
        if shutil.which(sasl.token_command[0]) is None:
            raise ConfigError(
                [Fault(name="sasl.token_command", reason="its first entry must be a program on the PATH")]
            )
        return partial(_from_command, sasl.token_command)
    if find_spec("aws_msk_iam_sasl_signer") is None:
        raise ConfigError([Fault(name="AWS_MSK_IAM", reason="needs AWS's signer: pip install 'tidegate[msk]'")])
    region = sasl.aws_region or os.environ.get("AWS_REGION") or os.environ.get("AWS_DEFAULT_REGION")
    if not region:
        reason = "the names of the brokers have no region; set the environment variable AWS_REGION, or sasl.aws_region"
        raise ConfigError([Fault(name="AWS_MSK_IAM", reason=reason)])
    return partial(_from_aws, sasl, region)


def read_token_response(content: bytes, now_s: float) -> Token:
    """Reads a bare token, or the JSON of a token endpoint, of the Azure CLI, or of a credential plugin of kubectl.

    Raises:
        NoToken: it is none of these.
    """
    fields = _json_object(content) or {"token": decode(content, "latin-1").strip()}
    if isinstance(fields.get("status"), dict):
        fields = fields["status"]
    value = fields.get("access_token") or fields.get("accessToken") or fields.get("token")
    if len(content) > SECRET_BYTES_MAX or not isinstance(value, str) or not BEARER_TOKEN.fullmatch(value):
        raise NoToken("what came is neither a bearer token nor JSON with access_token")
    # A lifetime comes first, because it holds whatever the issuer's clock says.
    expirations: tuple[Callable[[], Any], ...] = (
        lambda: now_s + float(fields["expires_in"]),
        lambda: fields["expires_on"],
        lambda: datetime.fromisoformat(fields["expirationTimestamp"]).timestamp(),
        lambda: _json_object(base64.urlsafe_b64decode(value.split(".")[1] + "=="))["exp"],
    )
    for expiration in expirations:
        with contextlib.suppress(LookupError, TypeError, ValueError, OverflowError):
            if math.isfinite(expires_s := float(expiration())):
                return Token(value, expires_s)
    return Token(value)


def _json_object(content: bytes) -> dict[str, Any]:
    with contextlib.suppress(ValueError, RecursionError):
        if isinstance(found := json.loads(content), dict):
            return found
    return {}


def _request(sasl: Sasl) -> tuple[urllib.request.OpenerDirector, urllib.request.Request]:
    """Reads the files each time, so that a replaced secret or authority is used."""
    assert sasl.token_endpoint, "validated by the configuration"
    assert sasl.client_secret_file, "validated by the configuration"
    # It has no handler of redirects, which would send the secret elsewhere.
    opener, url = urllib.request.OpenerDirector(), urlsplit(sasl.token_endpoint)
    opener.add_handler(urllib.request.HTTPHandler())
    opener.add_handler(urllib.request.UnknownHandler())
    if url.scheme == "https":
        trust = Ssl(ca_file=sasl.token_endpoint_ca_file, ca_password_file=sasl.token_endpoint_ca_password_file)
        opener.add_handler(urllib.request.HTTPSHandler(context=client_context(trust)))
        if not HostPort(url.hostname or "", 0).is_loopback:
            opener.add_handler(urllib.request.ProxyHandler())
    login = base64.b64encode(f"{sasl.client_id}:{read_secret(sasl.client_secret_file)}".encode()).decode()
    form = {"grant_type": "client_credentials"} | ({"scope": sasl.scope} if sasl.scope else {})
    headers = {"Authorization": f"Basic {login}", "Accept": "application/json", "User-Agent": "tidegate"}
    return opener, urllib.request.Request(sasl.token_endpoint, urlencode(form).encode(), headers)  # noqa: S310 - HTTP only


def _from_endpoint(sasl: Sasl) -> Token:
    opener, request = _request(sasl)
    endpoint, asked_s = f"the token endpoint at {request.host}", time.time()
    try:
        with opener.open(request, timeout=ENDPOINT_TIMEOUT_S) as response:
            status, content = response.status, response.read(SECRET_BYTES_MAX + 1)
    except OSError as error:
        cause = error.reason if isinstance(error, urllib.error.URLError) else error
        if isinstance(cause, ssl.SSLCertVerificationError):
            remedy = (
                "sasl.token_endpoint_ca_file, https.ca.location, or ssl.truststore.location within sasl.jaas.config"
            )
            raise NoToken(f"{endpoint} is not trusted ({cause.verify_message}); name its CA in {remedy}") from None
        raise NoToken(f"{endpoint} does not respond: {cause}") from None
    except (http.client.HTTPException, ValueError) as error:
        raise NoToken(f"the request to {endpoint} failed: {type(error).__name__}") from None
    fields = _json_object(content)
    if status not in (200, 201) or "access_token" not in fields:
        code = _OAUTH_ERROR.fullmatch(str(fields.get("error")))
        remedy = "; check its URL, the client's id and secret, and the scope" if status < 500 else ""
        raise NoToken(f"{endpoint} responds with HTTP {status} and {code[0] if code else 'no token'}{remedy}")
    return read_token_response(content, asked_s)


def _from_command(command: tuple[str, ...]) -> Token:
    asked_s = time.time()
    try:
        process = subprocess.Popen(  # noqa: S603 - the configured command
            command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, start_new_session=True
        )
    except OSError as error:
        raise NoToken(f"{command[0]} cannot be started: {error.strerror}") from None

    def kill() -> None:
        # With its children, which may hold the pipe: such commands are often scripts.
        with contextlib.suppress(OSError):
            os.killpg(process.pid, signal.SIGKILL)

    limit = threading.Timer(COMMAND_TIMEOUT_S, kill)
    limit.start()
    with process:
        assert process.stdout is not None
        content = process.stdout.read(SECRET_BYTES_MAX + 1)
    limit.cancel()
    if process.returncode == -signal.SIGKILL:
        raise NoToken(f"{command[0]} did not end within {COMMAND_TIMEOUT_S:g} s")
    if process.returncode and len(content) <= SECRET_BYTES_MAX:
        raise NoToken(f"{command[0]} ended with exit code {process.returncode}; run it yourself to see why")
    return read_token_response(content, asked_s)


def _from_aws(sasl: Sasl, region: str) -> Token:
    from aws_msk_iam_sasl_signer import MSKAuthTokenProvider as signer
    from botocore.exceptions import BotoCoreError, ClientError

    try:
        if sasl.aws_role_arn is not None:
            session = sasl.aws_role_session_name or "tidegate"
            value, expires_ms = signer.generate_auth_token_from_role_arn(region, sasl.aws_role_arn, session)
        elif sasl.aws_profile is not None:
            value, expires_ms = signer.generate_auth_token_from_profile(region, sasl.aws_profile)
        else:
            value, expires_ms = signer.generate_auth_token(region)
    except ClientError as error:
        raise NoToken(f"AWS refuses {error.operation_name}: {error.response.get('Error', {}).get('Code')}") from None
    except (BotoCoreError, AttributeError, ValueError, OSError, RuntimeError) as error:
        # The signer reads the attributes of None if there are no credentials.
        why = "none were found" if isinstance(error, AttributeError) else type(error).__name__
        raise NoToken(f"no AWS credentials ({why}); `aws sts get-caller-identity` must work here") from None
    return Token(value, expires_ms / 1000)
