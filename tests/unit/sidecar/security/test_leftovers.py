"""A connection that has ended leaves nothing behind, not even for the garbage collector.

Full collections are rare, and what waits for one spreads the heap, which then never shrinks.
"""

import asyncio
import contextlib
import gc
import random
import socket
import ssl
import weakref
from types import SimpleNamespace

import pytest

from tests.soak import churn
from tests.support.certificates import Authority
from tests.support.fake_broker import FakeCluster
from tests.support.sidecar_app import serving
from tests.support.waiting import PATIENCE_S, until
from tests.unit.sidecar.security.secured import secured, to_cluster, trusting
from tidegate.sidecar.net.clients.acceptor import FIRST_RESPONSES_MAX
from tidegate.sidecar.net.tls import TlsTransport

pytestmark = pytest.mark.ci


@pytest.fixture
async def scene(tmp_path, monkeypatch):
    """TLS on both sides, and no garbage collection; `ended` counts the closed transports that are still in memory."""
    authority, transports, begin = Authority(tmp_path), weakref.WeakSet(), TlsTransport.__init__
    by_tls = weakref.WeakKeyDictionary()
    own, server = authority.sign("own"), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(own.cert_file, own.key_file)

    def noted(self, *arguments):
        begin(self, *arguments)
        transports.add(self)
        by_tls[self.get_extra_info("ssl_object")] = weakref.ref(self)

    monkeypatch.setattr(TlsTransport, "__init__", noted)
    monkeypatch.setattr(churn, "VISIT_S_MAX", 0.01)
    async with (
        FakeCluster(2, tls=server) as cluster,
        serving(str(cluster.brokers[1].address), listener=secured(own), cluster=to_cluster(authority)) as sidecar,
    ):
        gc.disable()
        try:
            yield SimpleNamespace(
                cluster=cluster,
                sidecar=sidecar,
                counters=sidecar.app.driver.counters,
                context=trusting(authority),
                ended=lambda: sum(each.is_closing() for each in transports),
                ended_with_tls=lambda: [each for each in by_tls.values() if each() is None or each().is_closing()],
            )
        finally:
            gc.enable()


def visit(act, address, context):
    def connect():
        plain = socket.create_connection((address.host, address.port), PATIENCE_S)
        visitor = plain if context is None else context.wrap_socket(plain, server_hostname=address.host)
        visitor.settimeout(0.05)
        return visitor

    with contextlib.suppress(OSError):
        act(connect, random.Random(1))


@pytest.mark.parametrize("shakes_hands", [False, True])
async def test_misbehaving_clients_are_freed_at_once(scene, shakes_hands):
    for act in churn.ACTS:
        await asyncio.to_thread(visit, act, scene.sidecar.nodes[1], scene.context if shakes_hands else None)
    visits, closed = len(churn.ACTS) - 1 + churn.BURST, scene.counters.closed
    await until(lambda: sum(count for (side, _), count in closed.items() if side == "client") == visits)
    # The port remembers its latest clients, each with two connections.
    await until(lambda: scene.ended() <= 2 * FIRST_RESPONSES_MAX and not scene.ended_with_tls())


async def test_connections_to_a_broker_that_restarts_do_not_pile_up(scene):
    broker, links = scene.cluster.brokers[2], scene.sidecar.app.driver.broker_pool
    for _ in range(3):
        await broker.stop()
        await until(lambda: links.broker(2).fault and links.broker(2).fault.cause == "connect")
        await broker.start()
        await until(lambda: not links.broker(2).fault)
    await until(lambda: scene.ended() <= 1 and not scene.ended_with_tls())


async def test_a_reload_frees_the_contexts_that_no_connection_uses(scene):
    app, contexts = scene.sidecar.app, weakref.WeakSet()
    for _ in range(20):
        await app.reload()
        contexts |= {app.driver.listeners[0].acceptor.context, app.driver.broker_pool.connector.access.context}
    assert scene.counters.reloads["done"] == 20
    # After SIGHUP, a connection asks the bootstrap server for its cluster id.
    await until(lambda: len(contexts) == 2)
