"""Which clients are admitted, how long they may take to set up, and what is left of them afterwards."""

import gc
import weakref
from types import SimpleNamespace

import pytest

from tests.support.simulated_time import at, in_simulated_time, skip_to, sleep_until
from tests.unit.sidecar.net.clients.scene import HEARTBEAT, LOGIN, PEER, VERSIONS, connected, produce
from tidegate.config.sidecar import Limits
from tidegate.sidecar.net.clients.connection import Client


def certificate_of(name, trusted=()):
    return {"peercert": {"subject": [[("commonName", name)]]}, "sslcontext": SimpleNamespace(trusted=trusted)}


@pytest.mark.parametrize(("deliveries", "is_admitted"), [(0, True), (1, False)])
@in_simulated_time
async def test_clients_that_have_left_count_towards_the_limit_until_their_requests_are_delivered(
    caplog, deliveries, is_admitted
):
    with connected(limits=Limits(connections=2)) as scene:
        scene.driver.deliveries |= set(range(deliveries))
        client = scene.another()
        await sleep_until(1)
        assert (client.is_admitted, len(scene.driver.clients)) == (is_admitted, 1 + is_admitted)
        assert scene.causes == ({} if is_admitted else {"too_many_connections": 1})
    assert caplog.messages == [f"connection from {PEER} refused: limits.connections (2) is reached"] * deliveries


@pytest.mark.parametrize("is_audited", [False, True])
@pytest.mark.parametrize(
    ("name", "trusted", "why"),
    [
        ("alice", (), None),
        ("bob", (), "its certificate (bob) is not in allowed_clients"),
        ("alice", (b"former",), "its certificate was verified with a former ca_file or crl_file"),
    ],
)
@in_simulated_time
async def test_a_certificate_must_be_allowed_and_of_the_present_authority(caplog, is_audited, name, trusted, why):
    with connected() as scene:
        audited, extra, refused = [], certificate_of(name, trusted), why is not None
        if is_audited:
            scene.driver.audit = SimpleNamespace(connection_refused=lambda *event: audited.append(event))
        scene.client.listener.allowed_clients = ("alice",)
        client = scene.another(**extra)
        await sleep_until(1)
        assert (client.is_admitted, client.transport.endings) == (not refused, [(0, "close")] * refused)
        assert scene.causes == ({"tls": 1} if refused else {})
    assert audited == [(PEER, "default", why, extra["peercert"])] * (refused and is_audited)
    assert caplog.messages == [f"connection from {PEER} refused: {why}"] * refused


@in_simulated_time
async def test_a_client_without_a_broker_is_reset_after_a_backoff():
    with connected() as scene:
        client = scene.another(node_id=9)
        await sleep_until(1)
        assert (client.transport.endings, scene.causes) == ([(0.05, "reset")], {"no_broker": 1})


@in_simulated_time
async def test_a_client_awaits_its_first_response_until_that_comes_or_it_is_closed():
    with connected() as scene:
        closed, failed = scene.another(), Client(scene.driver, scene.client.listener, 1)
        clients = scene.client, closed, failed
        assert [client.awaits_first_response() for client in clients] == [True] * 3
        await scene.asks(VERSIONS)
        closed.close("shutdown")
        failed.handshake_failed()
        assert [client.awaits_first_response() for client in clients] == [False] * 3


@pytest.mark.parametrize(
    ("first", "second", "closed_s", "why"),
    [
        (b"", b"", 30, "sent no request"),
        (VERSIONS, b"", 60, "did not log in"),
        (VERSIONS, LOGIN, None, None),
        (LOGIN, b"", None, None),
    ],
    ids=["silent", "no login", "late login", "early login"],
)
@in_simulated_time
async def test_a_client_that_has_to_log_in_has_30_s_for_its_first_request_and_30_more_for_that(
    caplog, first, second, closed_s, why
):
    with connected(needs_login=True) as scene:
        for time_s, sent in ((29, first), (59, second)):
            await sleep_until(time_s)
            await scene.asks(sent)
        await sleep_until(100)
        assert scene.transport.endings == ([(closed_s, "close")] if why else [])
        assert scene.causes == ({"setup_timeout": 1} if why else {})
    assert caplog.messages == [f"connection from {PEER} closed: it {why} in time"] * bool(why)


@pytest.mark.parametrize(("sent", "closed_s"), [(b"", 29), (VERSIONS, 59)])
@in_simulated_time
async def test_a_client_that_is_being_closed_is_not_blamed_for_its_setup(caplog, sent, closed_s):
    with connected(needs_login=True) as scene:
        await scene.asks(sent)
        await sleep_until(closed_s)
        scene.transport.unsent_bytes = 1
        scene.client.close("shutdown")
        await sleep_until(100)
        assert (scene.causes, caplog.messages) == ({"shutdown": 1}, [])


@in_simulated_time
async def test_a_client_that_need_not_log_in_may_be_silent():
    with connected() as scene:
        await sleep_until(100)
        assert scene.client.is_open


@pytest.mark.parametrize("life", ["failed handshake", "setup", "paused", "no acks", "half-close"])
@in_simulated_time
async def test_a_closed_client_is_freed_without_the_garbage_collector(life):
    """A run of that would block the event loop."""
    with connected(needs_login=life == "setup") as scene:
        gc.disable()
        try:
            if life == "failed handshake":
                client = Client(scene.driver, scene.client.listener, 1)
                client.handshake_failed()
            else:
                client = scene.another()
                client.data_received(produce(0) if life == "no acks" else HEARTBEAT)
                if life == "paused":
                    client.pause_writing()
                if life == "half-close":
                    client.transport.peer.close()
                client.close("shutdown" if life == "half-close" else "broker_unreachable")
                at(0.01, skip_to, 1)
                await sleep_until(2)
                client.upstream.give_up("shutdown")
                client.transport.protocol = None
            freed = weakref.ref(client)
            del client
            assert freed() is None
        finally:
            gc.enable()
