"""A running sidecar notices by itself that a file of its TLS settings has changed."""

import asyncio
from pathlib import Path

import pytest

from tests.support.certificates import Authority
from tests.support.sidecar_app import serving
from tests.support.state_client import StateClient
from tests.unit.sidecar.security.secured import METADATA, until_closed
from tidegate.config.sidecar import Ssl
from tidegate.config.tls import client_context, files_of


@pytest.fixture(autouse=True)
def frequent_checks(monkeypatch):
    monkeypatch.setattr("tidegate.sidecar.app.CHECK_INTERVAL_S", 0.02)


@pytest.mark.ci
async def test_new_revocation_needs_no_signal(cluster, tmp_path):
    authority = Authority(tmp_path)
    mallory = authority.sign("mallory")
    trust = client_context(Ssl(ca_file=authority.ca_file, cert_file=mallory.both_file))
    files = Ssl(cert_file=authority.sign("own").both_file, ca_file=authority.ca_file, crl_file=authority.revoke())
    listener = {"security": {"protocol": "SSL", "client_auth": "required", "ssl": files}}
    async with serving(str(cluster.brokers[1].address), listener=listener) as sidecar:
        async with await StateClient.open(sidecar.bootstrap, trust) as client:
            await client.ask(*METADATA)
            authority.revoke(mallory)
            await until_closed(client)
        with pytest.raises((OSError, asyncio.IncompleteReadError)):
            async with await StateClient.open(sidecar.bootstrap, trust) as client:
                await client.ask(*METADATA)


def test_every_tls_file_is_watched():
    files = {key: Path(key) for key in Ssl.model_fields if key.endswith("_file")}
    assert set(files_of(Ssl(**files))) == set(files.values())
