"""A running sidecar notices by itself that a file of its TLS settings has changed."""

import asyncio
import logging
from pathlib import Path

import pytest

from tests.support.certificates import Authority
from tests.support.sidecar_app import serving
from tests.support.state_client import StateClient
from tests.support.waiting import until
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


@pytest.mark.ci
async def test_matches_of_a_pattern_come_and_go(cluster, tmp_path, caplog):
    caplog.set_level(logging.INFO)
    authorities = {name: Authority(tmp_path, name) for name in ("former", "new")}
    former, new, pattern = (tmp_path / f"ca-{name}.crt" for name in ("former", "new", "*"))
    former.symlink_to(authorities["former"].ca_file)
    files = Ssl(cert_file=authorities["new"].sign("own").both_file, ca_file=pattern)
    listener = {"security": {"protocol": "SSL", "client_auth": "required", "ssl": files}}

    async def is_accepted(name):
        user = Ssl(ca_file=authorities["new"].ca_file, cert_file=authorities[name].sign(name + "-user").both_file)
        try:
            async with await StateClient.open(sidecar.bootstrap, client_context(user)) as client:
                await client.ask(*METADATA)
        except (OSError, asyncio.IncompleteReadError):
            return False
        return True

    async def accepted_after(line):
        caplog.clear()
        await until(lambda: line in caplog.text)
        return [name for name in authorities if await is_accepted(name)]

    async with serving(str(cluster.brokers[1].address), listener=listener) as sidecar:
        assert not await is_accepted("new")
        new.symlink_to(authorities["new"].ca_file)
        assert await accepted_after(f"reloaded ({new} changed)") == ["former", "new"]
        former.unlink()
        assert await accepted_after(f"reloaded ({former} changed)") == ["new"]
        new.unlink()
        assert await accepted_after(f"stays in use: {pattern}: matches no file") == ["new"]
        former.symlink_to(authorities["former"].ca_file)
        assert await accepted_after("reloaded") == ["former"]


def test_every_tls_file_is_watched():
    files = {key: Path(key) for key in Ssl.model_fields if key.endswith("_file")}
    assert set(files_of(Ssl(**files))) == set(files.values())
