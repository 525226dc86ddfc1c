"""`[::]` in `admin.bind` serves IPv6 and IPv4, or what the machine has, also after an upgrade."""

import asyncio
import os
import socket
from contextlib import asynccontextmanager

import pytest

from tests.support.fake_broker import FakeCluster
from tests.support.kafka.ports import free_ports
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_app import running, settings
from tests.support.waiting import until
from tests.unit.sidecar.connections.process import change, get, refuses, upgraded
from tidegate.sidecar.net.clients.sockets import NamedSocket, Sockets

IPV4 = "127.0.0.1"
IPV6 = "::1"
WITHOUT_IPV6 = """
import errno, os, socket, sys

def refuse_ipv6(event, arguments):
    if event == "socket.__new__" and arguments[1] == socket.AF_INET6:
        raise OSError(errno.EAFNOSUPPORT, os.strerror(errno.EAFNOSUPPORT))

sys.addaudithook(refuse_ipv6)
"""
"""Makes Python's sockets fail as they do on a kernel without IPv6."""


@pytest.fixture
def port():
    (found,) = free_ports(1)
    try:
        socket.create_server((IPV6, found), family=socket.AF_INET6).close()
    except OSError:
        pytest.skip("no IPv6")
    return found


@pytest.fixture
async def broker():
    async with FakeCluster(1) as cluster:
        yield cluster.brokers[1].address


async def served(port):
    """Returns the loopback addresses at which `/livez` responds."""
    found = set()
    for host, address in ((IPV4, f"{IPV4}:{port}"), (IPV6, f"[{IPV6}]:{port}")):
        if not refuses((host, port)):
            assert await asyncio.to_thread(get, address, "/livez") == {"status": "live"}
            found.add(host)
    return found


@asynccontextmanager
async def started(broker, bind, sockets=None):
    async with running(settings(broker, admin={"bind": bind}), sockets=sockets) as sidecar:
        await sidecar.ready()
        yield sidecar.app
        await sidecar.end()


async def process(broker, bind):
    return await asyncio.to_thread(SidecarProcess, str(broker), settings={"admin": {"bind": bind}})


@pytest.mark.parametrize(("host", "hosts"), [("[::]", {IPV4, IPV6}), ("[::0]", {IPV4, IPV6}), ("0.0.0.0", {IPV4})])
async def test_families_of_a_wildcard(host, hosts, broker, port):
    async with started(broker, f"{host}:{port}"):
        assert await served(port) == hosts


@pytest.mark.logs("serves only IPv6")
async def test_taken_ipv4_port_leaves_ipv6(broker, port, caplog):
    with socket.create_server((IPV4, port)):
        async with started(broker, f"[::]:{port}"):
            assert await asyncio.to_thread(get, f"[{IPV6}]:{port}", "/livez") == {"status": "live"}
    assert f"admin.bind ([::]:{port}) serves only IPv6, not IPv4: Address already in use" in caplog.messages


@pytest.mark.parametrize(
    ("name", "host", "is_dual", "stored", "passed_on"),
    [
        ("own/admin", "::", False, ["own/admin/ipv4"], {"own/admin", "own/admin/ipv4"}),
        ("own/admin", "0.0.0.0", False, ["own/admin/ipv4", "own/admin"], {"own/admin", "own/admin/ipv4"}),
        ("admin.socket", "::", True, [], {"unit/admin"}),
        ("admin.socket", "0.0.0.0", False, ["own/admin"], {"own/admin", "unit/admin/ipv4"}),
    ],
    ids=["0.7.0", "changed from 0.0.0.0", "socket unit", "socket unit for IPv4"],
)
async def test_inherited_socket_is_kept_and_completed(name, host, is_dual, stored, passed_on, broker, port, caplog):
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    inherited = socket.create_server((host, port), family=family, dualstack_ipv6=is_dual)
    names = []
    sockets = Sockets([NamedSocket(name, inherited)], lambda each: names.append(each.name))
    queued_reader, queued = await asyncio.open_connection(IPV6 if ":" in host else IPV4, port)
    queued.write(b"GET /livez HTTP/1.0\r\n\r\n")
    async with started(broker, f"[::]:{port}", sockets) as app:
        assert (await queued_reader.read()).startswith(b"HTTP/1.1 200")
        queued.close()
        assert await served(port) == {IPV4, IPV6}
        await app.hand_over()
        await until(lambda: app.for_successor is not None)
    for each in app.for_successor:
        each.socket.close()
    assert {each.name for each in app.for_successor if "admin" in each.name} == passed_on
    assert [each for each in names if "admin" in each] == stored
    assert "only IPv6" not in caplog.text


@pytest.mark.slow
@pytest.mark.ci
async def test_upgrades_follow_the_configuration(broker, port):
    with await process(broker, f"[::]:{port}") as sidecar:
        upgrading = asyncio.create_task(upgraded(sidecar))
        while not upgrading.done():
            assert not any(refuses((host, port)) for host in (IPV4, IPV6))
            await asyncio.sleep(0.02)
        await upgrading
        assert await served(port) == {IPV4, IPV6}
        for host, hosts in (("0.0.0.0", {IPV4}), ("[::]", {IPV4, IPV6})):
            change(sidecar, "admin", bind=f"{host}:{port}")
            await upgraded(sidecar)
            assert await served(port) == hosts


@pytest.mark.slow
@pytest.mark.ci
async def test_machine_without_ipv6(broker, port, tmp_path, monkeypatch):
    (tmp_path / "sitecustomize.py").write_text(WITHOUT_IPV6)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
    with await process(broker, f"[::]:{port}") as sidecar:
        assert await served(port) == {IPV4}
        assert "tidegate ready" in await upgraded(sidecar, "tidegate ready|upgrade failed")
        assert await served(port) == {IPV4}
