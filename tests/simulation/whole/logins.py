"""The clients' side of SASL: PLAIN, which the sidecar repeats at other brokers, and SCRAM, which it cannot repeat."""

import base64
import hashlib
import hmac

from tidegate.codec.api_keys import ApiKey

PLAIN = "PLAIN"
SCRAM = "SCRAM-SHA-256"
PASSWORDS = {"sidecar": "secret", "client": "secret"}
_SALTED_PASSWORD = bytes(range(32))
"""Brokers never see the password, so the simulation saves the time for deriving this from one."""
_CREDENTIAL = {"name": "client", "mechanism": 1, "iterations": 4096, "salt": b"salt"}
CREATE_SCRAM_USER = (
    ApiKey.ALTER_USER_SCRAM_CREDENTIALS,
    0,
    {"upsertions": [_CREDENTIAL | {"salted_password": _SALTED_PASSWORD}]},
)


class LoginFailed(Exception):
    """The broker has rejected the credentials."""


async def log_in(ask, mechanism):
    """Logs in on a connection; ``ask`` sends a request there, and returns the response."""

    async def exchange(message):
        response = await ask((ApiKey.SASL_AUTHENTICATE, 1, {"auth_bytes": message.encode()}))
        if response["error_code"]:
            raise LoginFailed(response["error_message"])
        return bytes(response["auth_bytes"]).decode()

    await ask((ApiKey.SASL_HANDSHAKE, 1, {"mechanism": mechanism}))
    if mechanism == PLAIN:
        await exchange(f"\0client\0{PASSWORDS['client']}")
        return
    # RFC 5802, section 3.
    client_first = "n=client,r=nonce"
    server_first = await exchange(f"n,,{client_first}")
    client_final = f"c=biws,{server_first.partition(',')[0]}"
    client_key = hmac.digest(_SALTED_PASSWORD, b"Client Key", "sha256")
    signed = f"{client_first},{server_first},{client_final}".encode()
    signature = hmac.digest(hashlib.sha256(client_key).digest(), signed, "sha256")
    proof = bytes(left ^ right for left, right in zip(client_key, signature, strict=True))
    await exchange(f"{client_final},p={base64.b64encode(proof).decode()}")
