"""The admin listener with a token."""

import asyncio
from pathlib import Path
from typing import Any

import aiohttp
import pytest

from tests.support.address import Address
from tests.support.fake_broker import FakeCluster
from tests.support.kafka.ports import free_ports
from tests.support.sidecar_app import ServingSidecar, serving
from tidegate.config.faults import ConfigError
from tidegate.sidecar_admin import SidecarAdmin

TOKEN = "a token for admins"
PATHS = ("/metrics", "/brokers", "/head", "/sessions", "/held", "/recent", "/config", "/token", "/no/such/path")

pytestmark = pytest.mark.row("5.9")


def admin_section(folder: Path, host: str = "127.0.0.1", token: str = TOKEN) -> dict[str, Any]:
    file = folder / "token"
    file.write_text(f"{token}\n")
    (port,) = free_ports(1)
    return {"bind": f"{host}:{port}", "token_file": str(file)}


async def get(sidecar: ServingSidecar, path: str, authorization: str | None = None) -> tuple[int, str]:
    address = Address("127.0.0.1", sidecar.app.config.admin.bind.port)
    headers = {} if authorization is None else {"Authorization": authorization}
    async with aiohttp.ClientSession() as session, session.get(f"http://{address}{path}", headers=headers) as response:
        if response.status == 401:
            assert response.headers["WWW-Authenticate"] == "Bearer"
        return response.status, await response.text()


async def test_all_but_health_wants_the_token(tmp_path: Path) -> None:
    section = admin_section(tmp_path)
    async with FakeCluster(1) as cluster, serving(str(cluster.brokers[1].address), admin=section) as sidecar:
        for path in PATHS:
            for wrong in (None, TOKEN, "Bearer", f"Bearer {TOKEN}x", "Bearer \udcff"):
                status, text = await get(sidecar, path, wrong)
                assert (status, "admin.token_file" in text, TOKEN in text) == (401, True, False), (path, wrong)
            status, text = await get(sidecar, path, f"Bearer {TOKEN}")
            assert (status, TOKEN in text) == (404 if path == "/no/such/path" else 200, False)
        assert await get(sidecar, "/livez") == (200, '{"status": "live"}')
        assert await get(sidecar, "/readyz") == (200, '{"ready": true}')
        assert "guarantee" in (await get(sidecar, "/readyz", f"Bearer {TOKEN}"))[1]


async def test_the_text_of_the_token_file_is_a_token(tmp_path: Path) -> None:
    token = "zugriff für alle"
    section = admin_section(tmp_path, token=token)
    async with FakeCluster(1) as cluster, serving(str(cluster.brokers[1].address), admin=section):
        assert (await asyncio.to_thread(SidecarAdmin(section["bind"], f"{token}\n").request, "/brokers"))[0] == 200


async def test_a_missing_token_is_a_start_error(tmp_path: Path) -> None:
    section = admin_section(tmp_path, token="")
    with pytest.raises(ConfigError, match="is empty; it must hold a secret"):
        async with serving("127.0.0.1:9", admin=section):
            pass


async def test_state_is_served_to_known_host_names_only() -> None:
    async with FakeCluster(1) as cluster, serving(str(cluster.brokers[1].address)) as sidecar:
        address = sidecar.app.config.admin.bind
        statuses = {}
        for host in ("localhost", "127.0.0.1", "[::1]", "attacker.example", "", "[", "localhost.attacker.example"):
            for path in ("/config", "/token", "/metrics", "/livez"):
                async with (
                    aiohttp.ClientSession() as session,
                    session.get(f"http://{address}{path}", headers={"Host": f"{host}:{address.port}"}) as response,
                ):
                    statuses[host, path] = response.status
        assert {path for (_, path), status in statuses.items() if status != 200} == {"/config", "/token"}
        assert {host for (host, _), status in statuses.items() if status == 200} - {"localhost", "127.0.0.1", "[::1]"}
        assert [host for (host, path), status in statuses.items() if path == "/config" and status == 200] == [
            "localhost",
            "127.0.0.1",
            "[::1]",
        ]
