"""Fetches an OAuth token from the configured source. The source is a token endpoint (RFC 6749, 4.4), a command, or
AWS's signer for Amazon MSK.

Fetching always blocks. The output of a source may contain secrets, so error messages quote only status codes, error
codes and exit codes.
"""

import contextlib
import math
import os
import shutil
import signal
import subprocess
import threading
import time
from collections.abc import Callable
from datetime import datetime
from functools import partial
from importlib.util import find_spec
from typing import Any, Final

from tidegate.config.advice import OF_CONFIG_FILE, Advice
from tidegate.config.faults import ConfigError, Fault
from tidegate.config.files import SECRET_BYTES_MAX
from tidegate.config.sidecar import Sasl
from tidegate.sidecar.net.credentials.jwt import claims_of, json_object
from tidegate.sidecar.net.credentials.sasl import BEARER_TOKEN
from tidegate.sidecar.net.credentials.token_endpoint import TokenEndpoint, prepare_request
from tidegate.sidecar.net.credentials.token_renewal import NoToken, Token

COMMAND_TIMEOUT_S: Final = 25.0
_CLOCK_SKEW_S: Final = 30.0


def token_source(sasl: Sasl, advice: Advice = OF_CONFIG_FILE) -> Callable[[], Token]:
    """Returns a function that fetches one token from the source that ``sasl`` configures. This call itself fetches
    nothing.

    Raises:
        ConfigError: a file cannot be used, or a program, a package or the AWS region is missing.
    """
    if sasl.token_endpoint is not None:
        prepare_request(sasl)
        return partial(_from_endpoint, TokenEndpoint(sasl, advice))
    if sasl.token_command:
        if shutil.which(sasl.token_command[0]) is None:
            raise ConfigError(
                [Fault(name="sasl.token_command", reason="its first entry must be a program on the PATH")]
            )
        return partial(_from_command, sasl.token_command)
    if find_spec("aws_msk_iam_sasl_signer") is None:
        reason = (
            "needs AWS's signer: install Tidegate with its extra `msk` (docs/deploy.md#installing), or use an image "
            "with MSK=true"
        )
        raise ConfigError([Fault(name="AWS_MSK_IAM", reason=reason)])
    region = sasl.aws_region or os.environ.get("AWS_REGION") or os.environ.get("AWS_DEFAULT_REGION")
    if not region:
        reason = f"the names of the brokers have no region; {advice.name_aws_region()}"
        raise ConfigError([Fault(name="AWS_MSK_IAM", reason=reason)])
    return partial(_from_aws, sasl, region)


def read_token_response(content: bytes, now_s: float) -> Token:
    """Extracts the token and its expiry time from the output of a token source.

    The output may be a bare token, or JSON from a token endpoint, the Azure CLI, or a credential plugin of kubectl.

    Raises:
        NoToken: the output has none of these formats.
    """
    fields = json_object(content) or {"token": content.decode("utf-8-sig", "replace").strip()}
    if isinstance(fields.get("status"), dict):
        fields = fields["status"]
    value = fields.get("access_token") or fields.get("accessToken") or fields.get("token")
    if len(content) > SECRET_BYTES_MAX or not isinstance(value, str) or not BEARER_TOKEN.fullmatch(value):
        raise NoToken("the result is neither a bearer token nor JSON with access_token, in UTF-8")
    claims = claims_of(value)
    expires_s, issued_s = _seconds(lambda: claims["exp"]), _seconds(lambda: claims["iat"])
    if expires_s is not None and expires_s > now_s:
        # Brokers use the claim `exp`. If our clock is behind the issuer's clock, `exp` would seem too far away, so the
        # token's lifetime (`exp` minus `iat`) is used instead.
        is_from_the_future = issued_s is not None and now_s + _CLOCK_SKEW_S < issued_s < expires_s
        return Token(value, now_s + expires_s - (issued_s or 0) if is_from_the_future else expires_s)
    # If `exp` is in the past, our clock may be wrong. So prefer `expires_in`, which is correct with any clock.
    others = (
        _seconds(lambda: now_s + float(fields["expires_in"])),
        _seconds(lambda: fields["expires_on"]),
        _seconds(lambda: datetime.fromisoformat(fields["expirationTimestamp"]).timestamp()),
        expires_s,
    )
    return Token(value, next((each for each in others if each is not None), math.inf))


def _seconds(read: Callable[[], Any]) -> float | None:
    with contextlib.suppress(LookupError, TypeError, ValueError, OverflowError):
        if math.isfinite(seconds := float(read())):
            return seconds
    return None


def _from_endpoint(endpoint: TokenEndpoint) -> Token:
    asked_s = time.time()
    return read_token_response(endpoint.request(), asked_s)


def _from_command(command: tuple[str, ...]) -> Token:
    asked_s = time.time()
    try:
        process = subprocess.Popen(  # noqa: S603 - the configured command
            command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, start_new_session=True
        )
    except OSError as error:
        raise NoToken(f"{command[0]} cannot be started: {error.strerror}") from None

    def kill() -> None:
        # Kill the child processes too. The command is often a script, whose children may keep the pipe open.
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
    # Imported here, in the thread that fetches the token, because AWS's SDK takes long to load.
    from tidegate.sidecar.net.credentials.aws_tokens import sign_token

    return sign_token(sasl, region)
