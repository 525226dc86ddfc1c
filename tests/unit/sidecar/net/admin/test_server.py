"""Whom the admin listener answers, and what it does first."""

import asyncio
import errno
import gzip
import socket
from contextlib import asynccontextmanager
from dataclasses import replace

import aiohttp
import pytest

from tests.support.kafka.ports import free_ports
from tidegate.config.values import HostPort
from tidegate.runtime.http_server import HttpServer, has_ipv6
from tidegate.sidecar.net.admin.reports import Readiness
from tidegate.sidecar.net.admin.server import Admin, AdminBindError, Sources


def sources(documents, refresh_cluster_state=None):
    return Sources(
        metrics=bytes, readiness=None, documents=documents, token=None, refresh_cluster_state=refresh_cluster_state
    )


@asynccontextmanager
async def serving(*arguments, **named):
    """Yields a function that returns the status of a GET request."""
    bind = HostPort("127.0.0.1", *free_ports(1))

    async def get(path, host="localhost"):
        reader, writer = await asyncio.open_connection(bind.host, bind.port)
        writer.write(f"GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n".encode())
        response = await reader.read()
        writer.close()
        await writer.wait_closed()
        return int(response.split()[1])

    admin = Admin(bind, *arguments, **named)
    await admin.start()
    try:
        yield get
    finally:
        await admin.close()


async def test_without_a_token_the_state_is_served_only_under_known_names_and_ip_addresses():
    expected = {"localhost:9464": 200, "sidecar": 200, "192.0.2.1": 200, "[::1]:9464": 200, "rebound.example": 421}
    async with serving(sources({"/held": list}), hosts=frozenset({"sidecar"})) as get:
        assert {host: await get("/held", host) for host in expected} == expected


@pytest.mark.skipif(not has_ipv6(), reason="this machine has no IPv6")
async def test_a_socket_for_both_families_recognises_ipv4_loopback():
    listening = socket.create_server(("::", 0), family=socket.AF_INET6, dualstack_ipv6=True)
    port = listening.getsockname()[1]
    admin = Admin(HostPort("::", port), sources({}))
    await admin.start([listening])
    try:
        async with aiohttp.ClientSession() as session, session.get(f"http://127.0.0.1:{port}/") as response:
            assert response.status == 200
    finally:
        await admin.close()


@pytest.mark.parametrize(("path", "looks"), [("/brokers", True), ("/head", True), ("/held", False)])
async def test_a_report_about_the_cluster_is_made_after_a_fresh_look_at_it(path, looks):
    steps = []

    async def refresh_cluster_state():
        steps.append("refresh_cluster_state")

    async with serving(sources({path: lambda: steps.append("report")}, refresh_cluster_state)) as get:
        assert await get(path) == 200
    assert steps == ["refresh_cluster_state"] * looks + ["report"]


@pytest.mark.parametrize(
    ("error", "reason"),
    [
        (OSError(errno.EPERM, "error while attempting to bind on address"), "Operation not permitted"),
        (socket.gaierror(-2, "Name or service not known"), "Name or service not known"),
    ],
)
async def test_an_address_that_cannot_be_bound_is_named_once_with_the_reason(monkeypatch, error, reason):
    async def start(*arguments):
        raise error

    monkeypatch.setattr(HttpServer, "start", start)
    with pytest.raises(AdminBindError, match=f"^cannot listen on admin:9464: {reason}$"):
        await Admin(HostPort("admin", 9464), sources({})).start()


@asynccontextmanager
async def session_with(token=None, **given):
    """Yields an HTTP client of an admin listener with these sources; the client decompresses nothing."""
    bind = HostPort("127.0.0.1", *free_ports(1))
    admin = Admin(bind, replace(sources({}), **given), token)
    await admin.start()
    try:
        options = {"auto_decompress": False, "skip_auto_headers": ["Accept-Encoding"]}
        async with aiohttp.ClientSession(f"http://{bind}", **options) as session:
            yield session
    finally:
        await admin.close()


@pytest.mark.parametrize(
    ("query", "status", "body"),
    [
        ("", 200, {"ready": True}),
        ("?require_guarantee=degraded", 200, {"ready": True}),
        ("?require_guarantee=FULL", 503, {"ready": False}),
        ("?require_guarantee=none", 400, {"error": "require_guarantee must be full or degraded"}),
        ("?require_guarantee=", 400, {"error": "require_guarantee must be full or degraded"}),
    ],
)
async def test_a_required_guarantee_needs_no_token_and_reveals_no_reason(query, status, body):
    degraded = Readiness(ready=True, guarantee="degraded", reasons=("no head",))
    async with session_with("token", readiness=lambda: degraded) as session, session.get(f"/readyz{query}") as response:
        assert (response.status, await response.json()) == (status, body)


@pytest.mark.parametrize(
    ("accepted", "is_compressed"),
    [
        ("gzip", True),
        ("zstd, gzip;q=0.5", True),
        (None, False),
        ("identity", False),
    ],
)
async def test_metrics_are_compressed_on_request(accepted, is_compressed):
    text = b"tidegate_guarantee 1.0\n" * 100
    headers = {"Accept-Encoding": accepted} if accepted else {}
    async with session_with(metrics=lambda: text) as session, session.get("/metrics", headers=headers) as response:
        body = await response.read()
    assert response.headers.get("Content-Encoding") == ("gzip" if is_compressed else None)
    assert response.headers["Vary"] == "Accept-Encoding"
    assert (gzip.decompress(body) if is_compressed else body) == text
