"""Bytes that are no valid Kafka request close their connection, with one log line and a metric, and affect no other.

The sidecar is a real process in front of a scripted broker. The valid client shares all that clients can share with the
invalid one: node port, session and the sidecar's own connections to brokers.
"""

import asyncio
import contextlib
import random
import re
import struct
from collections.abc import AsyncIterator

import psutil
import pytest
import pytest_asyncio
from kio.schema.metadata.v12 import MetadataResponse

from tests.support.address import Address
from tests.support.fake_broker import FakeCluster
from tests.support.raw_client import RawConnection
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_admin import SidecarAdmin
from tests.support.systems import OTHER_HOST, needs_other_host
from tests.support.workload.topics import metadata_of
from tidegate.sidecar.net.admin.log_throttle import HOST_LINES_MAX

pytestmark = [pytest.mark.slow, pytest.mark.ci, pytest.mark.asyncio(loop_scope="module")]

FRAME_BYTES_MAX = 1 << 20
CLOSE_TIMEOUT_S = 30.0
RANDOM_CONNECTIONS = 200
RANDOM_BYTES = 2048
SEED = 20260
MEMORY_ROUNDS = 4
MEMORY_GROWTH_KB_MAX = 4096

GATED_READS = {
    "metadata": (3, 12),
    "describe_acls": (29, 3),
    "describe_configs": (32, 4),
    "describe_log_dirs": (35, 4),
    "describe_delegation_token": (41, 3),
    "describe_client_quotas": (48, 1),
    "describe_user_scram_credentials": (50, 0),
    "describe_cluster": (60, 1),
    "list_config_resources": (74, 1),
    "describe_topic_partitions": (75, 0),
}
"""By name: API key and a flexible version."""


def framed(payload: bytes) -> bytes:
    return struct.pack(">i", len(payload)) + payload


def header(api_key: int, api_version: int) -> bytes:
    """A request header v2 with client id `bad` and no tagged fields."""
    return struct.pack(">hhih", api_key, api_version, 7, 3) + b"bad" + b"\0"


TLS_HELLO = bytes.fromhex("1603010200010001fc0303") + bytes(range(200))
"""The start of a ClientHello of TLS 1.3 as OpenSSL sends it, with the rest made up."""

BAD = {
    "negative_size": (struct.pack(">i", -2) + bytes(20), "malformed", "malformed request"),
    "no_room_for_a_header": (struct.pack(">i", 3) + bytes(20), "malformed", "malformed request"),
    "oversized": (struct.pack(">ihhi", FRAME_BYTES_MAX + 1, 3, 12, 1), "oversized", "limits.frame_bytes (1048576)"),
    "huge": (struct.pack(">ihhi", 2**31 - 1, 0, 9, 1), "oversized", "a frame of 2147483647 bytes"),
    "negative_api_key": (framed(struct.pack(">hhi", -1, 0, 1) + bytes(8)), "malformed", "malformed request"),
    "tls": (TLS_HELLO, "tls_hello", "set its security.protocol"),
    "tls_alert": (bytes.fromhex("15030300020230") + bytes(8), "tls_alert", "TLS alert on a port without TLS"),
    "http": (b"GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n", "http", "on the admin address"),
    "client_id_beyond_the_frame": (framed(struct.pack(">hhih", 3, 12, 7, 999)), "malformed", "malformed request"),
    "unknown_metadata_version": (
        framed(header(3, 99) + bytes(8)),
        "unsupported_version",
        "Metadata v99 is not supported",
    ),
} | {
    f"garbage_{name}": (framed(header(key, version) + b"\xff" * 7), "malformed", "malformed request")
    for name, (key, version) in GATED_READS.items()
}
"""By name: the bytes, the expected cause in the metrics, and a part of the log line."""

CUT = {
    "size": struct.pack(">i", 100)[:2],
    "header": framed(header(3, 12) + bytes(40))[:9],
    "body": framed(header(3, 12) + bytes(40))[:-1],
    # The relay forwards a ListOffsets request as it arrives. An unknown API would also cause a warning.
    "stream": struct.pack(">ihhih", 500_000, 2, 1, 7, -1) + bytes(1000),
}
"""Incomplete requests, by the place where they end."""


class Door:
    """A running sidecar in front of scripted brokers, with a valid client that stays connected."""

    def __init__(self, sidecar: SidecarProcess, good: RawConnection) -> None:
        self.sidecar = sidecar
        self.admin = SidecarAdmin(sidecar.admin)
        self.good = good
        self.node = sidecar.nodes[1]

    async def metric(self, sample: str, **labels: str) -> float:
        return await asyncio.to_thread(self.admin.metric, sample, **labels)

    async def closed(self, cause: str | None = None) -> float:
        """Returns how many client connections were closed, for this cause or any."""
        labels = {"side": "client"} | ({} if cause is None else {"cause": cause})
        return await self.metric("tidegate_connections_closed_total", **labels)

    async def wait_alone(self) -> None:
        """Returns when only the valid client is connected."""
        await asyncio.to_thread(
            self.admin.wait_until,
            lambda: self.admin.metric("tidegate_client_connections") == 1,
            "connections of bad clients stay",
        )

    async def check_good(self) -> None:
        """Checks that the valid client gets responses on its first connection."""
        response = await self.good.ask(metadata_of(None), MetadataResponse, timeout_s=CLOSE_TIMEOUT_S)
        assert {node.node_id: (node.host, node.port) for node in response.brokers} == self.sidecar.nodes

    async def wait_lines(self, start: int, count: int) -> None:
        """Returns when there are exactly so many lines; they arrive through a pipe, after the metrics."""
        async with asyncio.timeout(CLOSE_TIMEOUT_S):
            while (found := len(self.lines(start))) < count:  # noqa: ASYNC110 - another thread reads the pipe
                await asyncio.sleep(0.01)
        assert found == count

    def lines(self, start: int) -> list[str]:
        """Returns the warnings and errors since then, without the counts of earlier ones at the end of each minute."""
        found = [line for line in self.sidecar.log[start:] if re.search(r"closed|WARNING|ERROR|Traceback", line)]
        return [line for line in found if not line.endswith("more in the last minute)")]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def door() -> AsyncIterator[Door]:
    async with FakeCluster(broker_count=2) as cluster:
        bootstrap = str(cluster.brokers[1].address)
        settings = {"limits": {"frame_bytes": FRAME_BYTES_MAX}}
        sidecar = await asyncio.to_thread(SidecarProcess, bootstrap, settings=settings)
        try:
            async with await RawConnection.open(sidecar.nodes[1]) as good:
                yield Door(sidecar, good)
        finally:
            await asyncio.to_thread(sidecar.close)


async def throw(address: Address, data: bytes, *, finish: bool = False, host: str = "127.0.0.1") -> bytes:
    """Connects, sends, and returns what is received until the sidecar closes.

    Raises:
        TimeoutError: if it does not close within `CLOSE_TIMEOUT_S`.
    """
    async with asyncio.timeout(CLOSE_TIMEOUT_S):
        reader, writer = await asyncio.open_connection(*address, local_addr=(host, 0))
        received = b""
        try:
            writer.write(data)
            if finish:
                writer.write_eof()
            with contextlib.suppress(ConnectionError):
                received = await reader.read()
        finally:
            writer.close()
            with contextlib.suppress(ConnectionError):
                await writer.wait_closed()
        return received


@pytest.mark.row("5.6")
@pytest.mark.row("5.7")
@pytest.mark.parametrize("name", sorted(BAD))
async def test_invalid_bytes_close_the_connection_with_one_log_line(door: Door, name: str) -> None:
    data, cause, words = BAD[name]
    start, counted, all_counted = len(door.sidecar.log), await door.closed(cause), await door.closed()
    assert await throw(door.node, data) == b""
    await door.wait_alone()
    assert (await door.closed(cause) - counted, await door.closed() - all_counted) == (1, 1)
    await door.check_good()
    # The log comes through a pipe: its line may be read a moment after the metric. It is not there a second time if
    # another test has just had the same.
    said = rf"WARNING .*connection from 127\.0\.0\.1:\d+ closed: .*{re.escape(words)}"
    await asyncio.to_thread(door.sidecar.wait_for_line, re.compile(said))
    assert len(door.lines(start)) <= 1


@pytest.mark.parametrize("name", sorted(CUT))
async def test_incomplete_request_is_counted_when_the_client_disconnects(door: Door, name: str) -> None:
    start, counted = len(door.sidecar.log), await door.closed("truncated")
    await throw(door.node, CUT[name], finish=True)
    await door.wait_alone()
    assert await door.closed("truncated") - counted == 1
    await door.check_good()
    assert not door.lines(start)


@pytest.mark.row("5.7")
@needs_other_host
async def test_random_bytes_close_only_their_connections(door: Door) -> None:
    choice = random.Random(SEED)
    shots = [choice.randbytes(RANDOM_BYTES) for _ in range(RANDOM_CONNECTIONS)]
    causes = ("malformed", "oversized", None)
    start, before = len(door.sidecar.log), [await door.closed(cause) for cause in causes]
    for first in range(0, RANDOM_CONNECTIONS, 20):
        thrown = (throw(door.node, shot, finish=True, host=OTHER_HOST) for shot in shots[first : first + 20])
        await asyncio.gather(*thrown, door.check_good())
    await door.wait_alone()
    after = [await door.closed(cause) for cause in causes]
    malformed, oversized, closed = (now - then for now, then in zip(after, before, strict=True))
    assert closed == RANDOM_CONNECTIONS
    assert malformed + oversized > RANDOM_CONNECTIONS * 0.9
    await door.wait_lines(start, HOST_LINES_MAX + 1)
    assert min(malformed, oversized) > RANDOM_CONNECTIONS // 4
    assert await door.metric("tidegate_internal_errors_total") == 0


@pytest.mark.row("5.7")
async def test_invalid_connections_leave_no_memory_behind(door: Door) -> None:
    async def round_of_everything() -> None:
        for data, _, _ in BAD.values():
            await asyncio.gather(*(throw(door.node, data) for _ in range(10)))
        for data in CUT.values():
            await asyncio.gather(*(throw(door.node, data, finish=True) for _ in range(10)))

    await round_of_everything()
    before_kb = resident_kb(door.sidecar.pid)
    for _ in range(MEMORY_ROUNDS):
        await round_of_everything()
    assert resident_kb(door.sidecar.pid) - before_kb < MEMORY_GROWTH_KB_MAX
    await door.wait_alone()
    assert await door.metric("tidegate_internal_errors_total") == 0
    await door.check_good()


def resident_kb(pid: int) -> int:
    return psutil.Process(pid).memory_info().rss // 1024
