"""Lookups in real threads, at a name server that answers when the test lets it."""

import asyncio
import gc
import socket
import threading
from contextlib import closing
from types import SimpleNamespace

import pytest

from tests.support.waiting import PATIENCE_S, until
from tidegate.runtime.private_loop import run_blocking
from tidegate.sidecar.net.brokers.addresses import resolver as module
from tidegate.sidecar.net.brokers.addresses.resolver import LOOKUPS_MAX, Resolver

FOUND = [("127.0.0.1", 9092)]


@pytest.fixture
def dns(monkeypatch):
    """Names that begin with "slow" wait for ``answers``, and names that end with "unknown" fail."""
    dns = SimpleNamespace(asked=[], answers=threading.Event())

    def getaddrinfo(host, port, **_):
        dns.asked.append(host)
        if host.startswith("slow"):
            dns.answers.wait(PATIENCE_S)
        if host.endswith("unknown"):
            raise socket.gaierror(socket.EAI_NONAME, "Name not known")
        return [(0, 0, 0, "", ("127.0.0.1", port))]

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    yield dns
    dns.answers.set()


@pytest.fixture
def resolver():
    return Resolver(60_000)


async def started(resolver, *hosts, port=9092):
    tasks = [asyncio.create_task(resolver.resolve(host, port)) for host in hosts]
    await asyncio.sleep(0)
    return tasks


async def test_callers_share_a_lookup(dns, resolver):
    leaves, stays = await started(resolver, "slow", "slow")
    leaves.cancel()
    (joins,) = await started(resolver, "slow", port=9093)
    dns.answers.set()
    assert (await stays, await joins, dns.asked) == (FOUND, [("127.0.0.1", 9093)], ["slow"])
    await resolver.resolve("slow", 9092)
    assert dns.asked == ["slow", "slow"]


async def test_hanging_names_delay_no_other(dns, resolver):
    hanging = await started(resolver, *(f"slow-{number}" for number in range(150)))
    assert await resolver.resolve("quick", 9092) == FOUND
    assert not any(task.done() for task in hanging)
    dns.answers.set()
    await asyncio.gather(*hanging)


async def test_caller_beyond_the_bound_leaves_nothing(dns, resolver):
    hanging = await started(resolver, *(f"slow-{number}" for number in range(LOOKUPS_MAX)))
    leaves, stays = await started(resolver, "leaves", "stays")
    await until(lambda: len(dns.asked) >= LOOKUPS_MAX)
    leaves.cancel()
    dns.answers.set()
    await asyncio.gather(stays, *hanging)
    assert dns.asked[LOOKUPS_MAX:] == ["stays"]


async def test_abandoned_failure_is_not_logged(dns, resolver, caplog):
    (await started(resolver, "slow-unknown"))[0].cancel()
    dns.answers.set()
    await until(lambda: not resolver._running)
    gc.collect()
    assert caplog.messages == []


@pytest.mark.parametrize(("host", "port"), [("unknown", 9092), ("quick", -1), ("quick", 65536)])
async def test_failure(dns, resolver, host, port):
    with pytest.raises(socket.gaierror):
        await resolver.resolve(host, port)


def test_without_threads(dns, resolver, monkeypatch):
    def refuse(*_):
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr(module, "thread", SimpleNamespace(start_new_thread=refuse))
    monkeypatch.setattr(threading.Thread, "start", refuse)
    assert run_blocking(lambda: resolver.resolve("quick", 9092)) == FOUND
    with closing(asyncio.new_event_loop()) as loop, pytest.raises(socket.gaierror, match="no thread"):
        loop.run_until_complete(resolver.resolve("quick", 9092))
