"""A sidecar with TLS, and its clients."""

import asyncio
import contextlib
import ssl
from typing import Any

from tests.support.certificates import Authority, Identity
from tests.support.state_client import StateClient
from tests.support.waiting import PATIENCE_S
from tidegate.codec.api_keys import ApiKey
from tidegate.config.sidecar import Ssl
from tidegate.config.tls import client_context

METADATA = (ApiKey.METADATA, 12, {"topics": [], "allow_auto_topic_creation": False})


async def until_closed(client: StateClient) -> None:
    async with asyncio.timeout(PATIENCE_S):
        with contextlib.suppress(asyncio.IncompleteReadError, ConnectionError):
            while True:
                await client.ask(*METADATA)


def trusting(authority: Authority, identity: Identity | None = None) -> ssl.SSLContext:
    """Returns the TLS context of a client."""
    cert_file, key_file = (None, None) if identity is None else (identity.cert_file, identity.key_file)
    return client_context(Ssl(ca_file=authority.ca_file, cert_file=cert_file, key_file=key_file))


def secured(own: Identity, **security: Any) -> dict[str, Any]:
    """Returns the TLS keys of a listener."""
    ca_file = security.pop("ca_file", None)
    files = {"cert_file": str(own.cert_file), "key_file": str(own.key_file), "ca_file": ca_file and str(ca_file)}
    return {"security": {"protocol": "SSL", "ssl": files, **security}}


def to_cluster(authority: Authority, identity: Identity | None = None, **ssl_keys: Any) -> dict[str, Any]:
    """Returns the TLS keys of the section `cluster`."""
    files = {} if identity is None else {"cert_file": str(identity.cert_file), "key_file": str(identity.key_file)}
    return {"security": {"protocol": "SSL", "ssl": {"ca_file": str(authority.ca_file), **files, **ssl_keys}}}
