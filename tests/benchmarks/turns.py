"""How long single iterations of the sidecar's event loop take, with large messages and with many new connections.

    python -m tests.benchmarks.turns [--quick]

The first table has the longest iteration for requests and responses with ten thousand resources, by API, in CPU time.
It uses no sockets, so the kernel's time is not included. The second has the longest iteration while a thousand clients
connect at once, and the garbage collector's part of it. The third has ApiVersions requests a second to a stub broker in
C, alternating directly and through the sidecar.
"""

import argparse
import asyncio
import gc
import sys
import time
from collections.abc import Callable, Sequence
from typing import Any, Final

import uvloop

from tests.benchmarks import exchanges, peers
from tests.benchmarks.rounds import Load, in_turns
from tests.benchmarks.routes import DIRECT, SIDECAR, Route, sidecar
from tests.comparison.cases import CROWD
from tests.support.address import Address
from tests.support.kafka.ports import HOST, free_ports
from tests.support.sidecar_app import running, settings
from tests.unit.sidecar.net.clients.scene import BROKERS, OneConnection, connected
from tests.unit.sidecar.net.string_socket import at_once
from tidegate.codec import encode_request, encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.frames import SIZE_BYTES, frame
from tidegate.codec.headers import (
    RequestHeader,
    ResponseHeader,
    encode_request_header,
    encode_response_header,
    peek_request,
)
from tidegate.codec.registry import known_versions, request_table, response_table
from tidegate.codec.schema import Array, Field, Scalar, Struct
from tidegate.sidecar import memory
from tidegate.sidecar.core.sessions.apis import GATED_READS, api_name
from tidegate.sidecar.net.relay import STREAM_BYTES_MIN

THINGS: Final = 10_000
INNER: Final = (10, 3)
"""Partitions of each topic or configs of each resource, and replicas of each partition."""
CHUNK_BYTES: Final = 262_144
"""The size of uvloop's read buffer."""
APIS: Final = ((ApiKey.METADATA, 1), *((key, -1) for key in sorted(GATED_READS)), (ApiKey.FIND_COORDINATOR, -1))
"""With the version, or -1 for the newest."""
CONNECTIONS: Final = (1, 64)


def filled(of: Struct, version: int, counts: Sequence[int], number: int = 0) -> dict[str, Any]:
    """Returns a value with `counts` elements in its arrays, by depth."""
    return {field.name: _value(field, version, counts, number) for field in of.untagged(version)}


def _value(field: Field, version: int, counts: Sequence[int], number: int) -> Any:
    match field.type:
        case Array(element=Struct() as element):
            count = len(BROKERS) if field.name == "brokers" else counts[0]
            # Deeper arrays are empty.
            return [filled(element, version, counts[1:], each) for each in range(count if len(counts) > 1 else 0)]
        case Array(element=Scalar.STRING):
            return [f"{field.name}-{each}" for each in range(counts[0])]
        case Array():
            return [each % 100 for each in range(counts[0])]
        case Struct():
            return None
        case Scalar.STRING if field.name == "host":
            return f"broker-{number % len(BROKERS)}"
        case Scalar.STRING:
            return None if field.name == "error_message" else f"{field.name}-{number}"
        case Scalar.BYTES | Scalar.UUID:
            return bytes(16)
        case _ if field.name in ("node_id", "broker_id", "leader_id"):
            return BROKERS[number % len(BROKERS)]
        case _:
            return {"error_code": 0, "resource_type": 2, "endpoint_type": 1}.get(field.name, 1)


async def longest_turns(key: int, version: int, things: int) -> tuple[int, float, int, float]:
    """Returns the size of the request and its longest iteration in ms, and the same of the response."""
    with connected(feed=at_once, stream_bytes_min=STREAM_BYTES_MIN) as scene:
        header = RequestHeader(api_key=key, api_version=version, correlation_id=7, client_id="bench")
        asked = filled(request_table(key).body, version, (things, *INNER))
        request = frame(encode_request_header(header) + encode_request(key, version, asked))
        request_ms = await _longest_turn(scene, scene.client.data_received, request)
        for _ in range(4):
            scene.commits(*BROKERS)
            scene.waits(30)
            for step in (scene.headed, lambda: scene.probed(1), lambda: scene.probed(2)):
                step()
        _, answered, _ = peek_request(bytes(scene.broker_transport.written[SIZE_BYTES : SIZE_BYTES + 8]))
        head = encode_response_header(ResponseHeader(correlation_id=7), key, answered)
        response = frame(
            head + encode_response(key, answered, filled(response_table(key).body, answered, (things, *INNER)))
        )
        delivered: list[bytes] = []
        scene.transport.write = delivered.append  # type: ignore[assignment, method-assign]  # the original copies
        scene.client.relay.client.open(scene.transport)
        response_ms = await _longest_turn(scene, scene.client.upstream.data_received, response)
        assert sum(map(len, delivered)) > len(response) // 2, "the response must be delivered"
        scene.leaves()
    return len(request), request_ms, len(response), response_ms


async def _longest_turn(scene: OneConnection, receive: Callable[[bytes], None], data: bytes) -> float:
    longest_s = 0.0
    for start in range(0, len(data), CHUNK_BYTES):
        chunk = data[start : start + CHUNK_BYTES]
        begun_s = time.thread_time()
        receive(chunk)
        longest_s = max(longest_s, time.thread_time() - begun_s)
    while scene.is_reading:
        begun_s = time.thread_time()
        await asyncio.sleep(0)
        longest_s = max(longest_s, time.thread_time() - begun_s)
    return longest_s * 1000


def turns(things: int, rounds: int) -> None:
    """Prints the first table, with the best of several rounds: the first also compiles the decoders."""
    sys.stdout.write(
        f"| {things} resources | request kB | longest iteration ms | response kB | longest iteration ms |\n"
        "|---|---|---|---|---|\n"
    )
    for key, wanted in APIS:
        version = (known_versions(key) or (0,))[wanted]
        found = [asyncio.run(longest_turns(key, version, things)) for _ in range(rounds)]
        request_bytes, _, response_bytes, _ = found[0]
        request_ms, response_ms = min(each[1] for each in found), min(each[3] for each in found)
        cells = f"{request_bytes / 1000:.0f} | {request_ms:.1f} | {response_bytes / 1000:.0f} | {response_ms:.1f}"
        sys.stdout.write(f"| {api_name(key)} v{version} | {cells} |\n")
        sys.stdout.flush()


async def crowd_turns(broker_port: int, rounds: int) -> list[tuple[float, float, float]]:
    """Returns, for each round of new clients, the longest iteration, the longest and all garbage collections, in ms."""
    loop, found, collections = asyncio.get_running_loop(), [], [0.0]
    begun_s = collecting_s = longest_s = 0.0

    def collects(phase: str, _: object) -> None:
        nonlocal collecting_s
        if phase == "start":
            collecting_s = time.thread_time()
        else:
            collections.append(time.thread_time() - collecting_s)

    def turn() -> None:
        nonlocal begun_s, longest_s
        now_s = time.thread_time()
        begun_s, longest_s = now_s, max(longest_s, now_s - begun_s)
        loop.call_soon(turn)

    async with running(settings(Address(HOST, broker_port))) as inside:
        await inside.ready()
        memory.release_startup_memory()
        gc.callbacks.append(collects)
        begun_s = time.thread_time()
        turn()
        for _ in range(rounds):
            command = ("-m", "tests.comparison.crowd", f"{HOST}:{inside.first_port}", str(CROWD))
            crowd = await asyncio.create_subprocess_exec(sys.executable, *command)
            begun_s, longest_s, collections = time.thread_time(), 0.0, [0.0]
            await crowd.wait()
            found.append((longest_s * 1000, max(collections) * 1000, sum(collections) * 1000))
        gc.callbacks.remove(collects)
    return found


def crowds(rounds: int) -> None:
    """Prints the second table."""
    if (reason := peers.missing()) is not None:
        sys.stdout.write(f"left out: {reason}\n")
        return
    (port,) = free_ports(1)
    with peers.stub(port, exchanges.stub_responses(port)):
        found = uvloop.run(crowd_turns(port, rounds))
    heads = (f"{CROWD} clients connect", "longest iteration ms", "longest collection ms", "collections ms")
    sys.stdout.write(f"| {' | '.join(heads)} |\n|---|---|---|---|\n")
    for number, cells in enumerate(found, start=1):
        sys.stdout.write(f"| {number} | {' | '.join(f'{ms:.1f}' for ms in cells)} |\n")


def connecting(rounds: int) -> None:
    """Prints the third table."""
    if (reason := peers.missing()) is not None:
        sys.stdout.write(f"left out: {reason}\n")
        return
    (port,) = free_ports(1)
    with peers.stub(port, exchanges.stub_responses(port)), sidecar(port) as through:
        loads = [
            Load(name=f"{count} connections", request=exchanges.api_versions(), connections=count, in_flight=1)
            for count in CONNECTIONS
        ]
        best = in_turns({DIRECT: Route(port=port), SIDECAR: through}, loads, rounds=rounds, seconds=0.25)
    sys.stdout.write("| ApiVersions a second | direct | sidecar | CPU us each |\n|---|---|---|---|\n")
    for name, routes in best.items():
        cells = f"{routes[DIRECT].rate:,.0f} | {routes[SIDECAR].rate:,.0f} | {routes[SIDECAR].cpu_us:.0f}"
        sys.stdout.write(f"| {name} | {cells} |\n")


def main(arguments: Sequence[str] | None = None) -> None:
    """Prints the tables."""
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.turns", description=main.__doc__)
    parser.add_argument("--quick", action="store_true", help="a tenth of the resources, one round")
    args = parser.parse_args(arguments)
    memory.retain_freed_memory()
    turns(THINGS // 10 if args.quick else THINGS, 1 if args.quick else 3)
    sys.stdout.write("\n")
    crowds(1 if args.quick else 6)
    sys.stdout.write("\n")
    connecting(1 if args.quick else 6)


if __name__ == "__main__":
    main()
