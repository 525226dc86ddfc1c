"""The response cache gives back what a response was rewritten to, with the correlation id of the new one."""

import tracemalloc

from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.exchanges.exchange import Request
from tidegate.sidecar.core.messages.addresses import NodePorts
from tidegate.sidecar.core.messages.response_cache import RESPONSE_BYTES_MAX, RESPONSES_MAX, ResponseCache
from tidegate.sidecar.core.sessions.apis import Kind, SessionEffect

PORTS = NodePorts(20000, 20009, advertised_host="sidecar")


def metadata(*, version: int = 12, topics_end: int = 0) -> Request:
    return Request(
        api_key=ApiKey.METADATA,
        api_version=version,
        kind=Kind.READ,
        session_effect=SessionEffect.BROKER,
        topics_end=topics_end,
    )


def test_a_cached_response_gets_the_new_correlation_id() -> None:
    cache = ResponseCache()
    cache.keep(PORTS, metadata(), b"id-1broker", b"id-1sidecar", complete=False)
    assert cache.find(PORTS, metadata(), b"id-2broker") == b"id-2sidecar"


def test_responses_differ_by_listener_version_and_bytes() -> None:
    cache = ResponseCache()
    cache.keep(PORTS, metadata(), b"id-1broker", b"id-1sidecar", complete=False)
    other_ports = NodePorts(20000, 20009, advertised_host="elsewhere")
    assert cache.find(other_ports, metadata(), b"id-1broker") is None
    assert cache.find(PORTS, metadata(version=11), b"id-1broker") is None
    assert cache.find(PORTS, metadata(), b"id-1brokers") is None


def test_a_request_that_creates_topics_needs_a_complete_response() -> None:
    cache, creating = ResponseCache(), metadata(topics_end=9)
    cache.keep(PORTS, metadata(), b"id-1broker", b"id-1sidecar", complete=False)
    assert cache.find(PORTS, creating, b"id-1broker") is None
    cache.keep(PORTS, creating, b"id-1broker", b"id-1sidecar", complete=True)
    assert cache.find(PORTS, creating, b"id-1broker") == b"id-1sidecar"


def test_the_cache_is_bounded() -> None:
    cache = ResponseCache()
    for number in range(2 * RESPONSES_MAX + 3):
        cache.keep(PORTS, metadata(), b"idid%d" % number, b"idid", complete=False)
        assert len(cache) <= RESPONSES_MAX
    cache.clear()
    cache.keep(PORTS, metadata(), bytes(RESPONSE_BYTES_MAX + 1), b"idid", complete=False)
    assert len(cache) == 0


def test_a_response_that_is_too_long_for_the_cache_is_not_copied() -> None:
    payload = bytes(5_000_000)
    tracemalloc.start()
    try:
        assert ResponseCache().find(PORTS, metadata(), payload) is None
        assert tracemalloc.get_traced_memory()[1] < len(payload) // 10
    finally:
        tracemalloc.stop()


def test_the_cache_is_used_up_to_its_limits():
    cache = ResponseCache()
    payloads = [(b"idid%d" % number).ljust(RESPONSE_BYTES_MAX) for number in range(RESPONSES_MAX)]
    for payload in payloads:
        cache.keep(PORTS, metadata(), payload, b"ididsidecar", complete=True)
    assert {cache.find(PORTS, metadata(topics_end=1), payload) for payload in payloads} == {b"ididsidecar"}
