"""CPU time of the codec's hot functions, compared with other libraries on the same bytes.

Run with `python -m tests.benchmarks.codec`. The functions of a group alternate in rounds of a millisecond, which is
shorter than a time slice; the best round of each is shown. A group has functions that do the same work: whole
decoders are compared with those of kio, kafka-python and aiokafka, and the skipper with its other build.
"""

import io
import struct
import sys
import time
import timeit
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import Any

from aiokafka.protocol.fetch import FetchResponse_v11
from aiokafka.protocol.metadata import MetadataResponse_v5
from kafka.protocol.consumer.fetch import FetchResponse
from kafka.protocol.metadata.metadata import MetadataResponse
from kio.index import load_response_schema
from kio.serial import entity_reader

from tests.unit.codec.interpreted import interpreted
from tidegate.codec import decode_response, encode_response, skipping
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.consistency_state import ConsistencyState
from tidegate.codec.constructs import parse
from tidegate.codec.frames import frame
from tidegate.codec.headers import (
    RequestHeader,
    ResponseHeader,
    client_id_of,
    encode_request_header,
    encode_response_header,
    peek_request,
    request_body_offset,
    response_body_offset,
    stamp_request,
    with_request_correlation_id,
)
from tidegate.codec.registry import response_table
from tidegate.codec.skipper import COMPILED
from tidegate.codec.splice import replace_brokers

ROUNDS = 100
ROUND_S = 0.001
SLOW_S = 0.005
SLOW_ROUNDS = 5
CHUNK_BYTES = 65536

Calls = Mapping[str, Callable[[], object]]


def best_us(calls: Calls) -> dict[str, float]:
    """Returns the time of one call of each in µs, in the best of alternating rounds."""
    timers = {name: timeit.Timer(function, timer=time.process_time) for name, function in calls.items()}
    once_s = {name: min(timer.repeat(3, 1)) for name, timer in timers.items()}
    best = dict(once_s)
    for at in range(ROUNDS):
        for name, timer in timers.items():
            if once_s[name] < SLOW_S or at % (ROUNDS // SLOW_ROUNDS) == 0:
                number = max(1, int(ROUND_S / max(once_s[name], 1e-7)))
                # Warms the caches.
                timer.timeit(1)
                best[name] = min(best[name], timer.timeit(number) / number)
    return {name: seconds * 1e6 for name, seconds in best.items()}


def metadata_request() -> bytes:
    """Returns a Metadata v12 request."""
    header = RequestHeader(api_key=ApiKey.METADATA, api_version=12, correlation_id=7, client_id="orders-service")
    return encode_request_header(header) + bytes(40)


def response(key: ApiKey, version: int, body: dict[str, Any]) -> bytes:
    """Returns a complete response."""
    return encode_response_header(ResponseHeader(correlation_id=7), key, version) + encode_response(key, version, body)


def fetch_response(version: int, partitions: int, record_bytes: int) -> bytes:
    """Returns a Fetch response with records in all partitions of one topic."""
    many = [{"partition_index": at, "records": bytes(record_bytes)} for at in range(partitions)]
    return response(ApiKey.FETCH, version, {"responses": [{"topic": "t", "partitions": many}]})


def metadata_response(version: int, topics: int, partitions: int) -> bytes:
    """Returns a Metadata response of a cluster with three brokers."""
    brokers = [{"node_id": node, "host": f"broker-{node}.example", "port": 9092} for node in (1, 2, 3)]
    replicas = {"leader_id": 1, "replica_nodes": [1, 2, 3], "isr_nodes": [1, 2, 3]}
    many = [
        {"name": f"topic-{at}", "partitions": [{"partition_index": p, **replicas} for p in range(partitions)]}
        for at in range(topics)
    ]
    return response(ApiKey.METADATA, version, {"brokers": brokers, "topics": many})


def to_loopback(brokers: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Replaces the addresses of the brokers, as the sidecar does."""
    for broker in brokers:
        broker |= {"host": "127.0.0.1", "port": 9100 + broker["node_id"]}
    return brokers


def header_calls() -> Calls:
    """Returns the functions for request headers."""
    request = metadata_request()
    bare = struct.Struct(">hhi").unpack_from
    state = ConsistencyState(cluster_id="MkU3OEVBNTcwNTJENDM2Qg", consistency_token=123456)

    return {
        "bare struct unpack": lambda: bare(request),
        "peek_request": lambda: peek_request(request),
        "frame": lambda: frame(request),
        "frame with another correlation id": lambda: frame(with_request_correlation_id(request, 9)),
        "client_id_of": lambda: client_id_of(request),
        "request_body_offset": lambda: request_body_offset(request),
        "stamp_request": lambda: stamp_request(request, state),
    }


def skippers(key: ApiKey, version: int, payload: bytes) -> Calls:
    """Returns the builds of the skipper, each finding the error codes and the end of a response in chunks."""
    table, body = response_table(key), payload[response_body_offset(payload, key, version) :]
    chunks = [body[at : at + CHUNK_BYTES] for at in range(0, len(body), CHUNK_BYTES)]

    def skip(skipper, program):
        skipper.start(program)
        for chunk in chunks:
            end = skipper.feed(chunk, 0, len(chunk))
        assert end == len(chunk)

    builds = ({"compiled": skipping} if COMPILED else {}) | {"interpreted": interpreted(bulk=True)}
    shape = (table.body.fields, version, table.is_flexible(version))
    return {
        name: partial(skip, build.Skipper(), build.skip_program(*shape, tags=True)) for name, build in builds.items()
    }


def decoders(key: ApiKey, version: int, payload: bytes) -> Calls:
    """Returns the decoders of all libraries for the same response; aiokafka supports few versions."""
    start = response_body_offset(payload, key, version)
    body = payload[start:]
    table = response_table(key)
    read = entity_reader(load_response_schema(key, version))
    theirs: Any = {ApiKey.METADATA: MetadataResponse, ApiKey.FETCH: FetchResponse}[key]
    aiokafka: Any = {(ApiKey.METADATA, 5): MetadataResponse_v5, (ApiKey.FETCH, 11): FetchResponse_v11}.get(
        (key, version)
    )
    calls: dict[str, Callable[[], object]] = {
        "decode (Tidegate)": lambda: decode_response(key, version, payload, start),
        "decode (construct)": lambda: parse(table, version, body),
        "decode (kio)": lambda: read(body, 0),
        "decode (kafka-python)": lambda: theirs.decode(body, version=version),
    }
    if aiokafka is not None:
        calls["decode (aiokafka)"] = lambda: aiokafka.decode(io.BytesIO(body))
    return calls


def groups() -> Iterator[tuple[str, Calls]]:
    """Yields the groups; the others of a group are compared with its first."""
    yield "headers", header_calls()
    long = [
        *((ApiKey.METADATA, version, 1000, metadata_response(version, 10, 100)) for version in (5, 12)),
        *((ApiKey.FETCH, version, 500, fetch_response(version, 500, 2000)) for version in (11, 17)),
    ]
    short = [
        (
            ApiKey.PRODUCE,
            12,
            count,
            response(ApiKey.PRODUCE, 12, {"responses": [{"name": "t", "partition_responses": [{}] * count}]}),
        )
        for count in (1, 24)
    ]
    for calls, cases in ((decoders, long), (skippers, short + long)):
        for key, version, partitions, payload in cases:
            yield f"{calls.__name__}: {key.name} v{version}, {partitions} partitions", calls(key, version, payload)
    payload = metadata_response(12, 10, 100)
    start = response_body_offset(payload, ApiKey.METADATA, 12)
    yield "METADATA v12", {"replace_brokers": lambda: replace_brokers(payload, ApiKey.METADATA, 12, start, to_loopback)}


def main() -> None:
    """Prints each group: µs, and the ratio to the first."""
    for title, calls in groups():
        sys.stdout.write(f"{title}\n")
        times = best_us(calls)
        first = next(iter(times.values()))
        for name, time_us in times.items():
            sys.stdout.write(f"  {name:42} {time_us:12.2f} us {time_us / first:9.1f} x\n")


if __name__ == "__main__":
    main()
