"""The clients' side of SASL. The sidecar repeats PLAIN at other brokers, but SCRAM only for its own user."""

import asyncio
import base64
import functools
import hashlib
import hmac
from unittest.mock import patch

from tidegate.codec.api_keys import ApiKey
from tidegate.config.files import Inline
from tidegate.config.sidecar import ClusterSecurity

PLAIN = "PLAIN"
SCRAM = "SCRAM-SHA-256"
PASSWORD = "secret"
PASSWORDS = {"sidecar": PASSWORD, "client": PASSWORD}
_ITERATIONS = 4096
_derive = functools.lru_cache(hashlib.pbkdf2_hmac)


class LoginFailed(Exception):
    """The broker has rejected the credentials."""


def create_scram_user(name="client", password=PASSWORD):
    """Returns the request."""
    credential = {"name": name, "mechanism": 1, "iterations": _ITERATIONS, "salt": b"salt"}
    credential["salted_password"] = _derive("sha256", password.encode(), b"salt", _ITERATIONS)
    return ApiKey.ALTER_USER_SCRAM_CREDENTIALS, 0, {"upsertions": [credential]}


def scram_security(user="client", password=PASSWORD, **sasl):
    """Returns the settings with which the sidecar logs in; they need `keys_without_threads`."""
    sasl |= {"mechanism": SCRAM, "username": user, "password_file": Inline("the test", password)}
    return ClusterSecurity.model_validate({"protocol": "SASL_PLAINTEXT", "sasl": sasl})


def keys_without_threads():
    """Returns a patch with which SCRAM's keys are derived at once, because simulated time waits for no thread."""

    async def call(function, *arguments):
        return (_derive if function is hashlib.pbkdf2_hmac else function)(*arguments)

    return patch.object(asyncio, "to_thread", call)


async def log_in(ask, mechanism, name="client", password=PASSWORD, *, header="n,,", extensions=""):
    """Logs in on a connection; ``ask`` sends a request there, and returns the response. ``name`` is not escaped."""

    async def exchange(message):
        response = await ask((ApiKey.SASL_AUTHENTICATE, 1, {"auth_bytes": message.encode()}))
        if response["error_code"]:
            raise LoginFailed(response["error_message"])
        return bytes(response["auth_bytes"]).decode()

    await ask((ApiKey.SASL_HANDSHAKE, 1, {"mechanism": mechanism}))
    if mechanism == PLAIN:
        await exchange(f"\0{name}\0{password}")
        return
    # RFC 5802, section 3.
    client_first = f"n={name},r=nonce{extensions}"
    server_first = await exchange(header + client_first)
    nonce, salt, iterations = (attribute[2:] for attribute in server_first.split(","))
    client_final = f"c={base64.b64encode(header.encode()).decode()},r={nonce}"
    salted_password = _derive("sha256", password.encode(), base64.b64decode(salt), int(iterations))
    client_key = hmac.digest(salted_password, b"Client Key", "sha256")
    signed = f"{client_first},{server_first},{client_final}".encode()
    signature = hmac.digest(hashlib.sha256(client_key).digest(), signed, "sha256")
    proof = bytes(left ^ right for left, right in zip(client_key, signature, strict=True))
    await exchange(f"{client_final},p={base64.b64encode(proof).decode()}")
