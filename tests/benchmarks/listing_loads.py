"""The clients of `listings.py`. Each takes a route, and returns what it has measured there."""

import json
import socket
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from typing import NamedTuple

from confluent_kafka import Producer

from tests.benchmarks.changing_cluster import WIDE_TOPIC, topic_name
from tests.benchmarks.processes import cpu_s
from tests.benchmarks.wide_programs import built_go_program
from tests.support.kafka.ports import HOST
from tests.unit.sidecar.net.messages import request
from tidegate.codec.api_keys import ApiKey

PRODUCE = request(ApiKey.PRODUCE, 9, 2, {"acks": 1})
TIMEOUT_S = 120
SETTLE_S = 0.05
"""How long the proxy may go on with a listing that its client has received: freeing it, and learning its topics."""
PRODUCE_PAUSE_S = 0.002
READ_BYTES = 1 << 20
TOPIC_BYTES_MIN = 300


class Cost(NamedTuple):
    """How long something took, and the CPU time of the route's proxy meanwhile."""

    cpu_ms: float
    wall_ms: float


@dataclass(frozen=True, slots=True, kw_only=True)
class Producers:
    """What `go/listers.go` prints."""

    started: int
    sent: int
    last_start_s: float
    last_error: str


def metadata(names, version=12, correlation_id=1):
    """Returns a request for these topics; for all if ``names`` is None."""
    topics = None if names is None else [{"name": name} for name in names]
    return request(ApiKey.METADATA, version, correlation_id, {"topics": topics, "allow_auto_topic_creation": False})


def connect(route):
    connection = socket.create_connection((HOST, route.port), timeout=TIMEOUT_S)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connection


def receive(connection):
    """Discards a response; returns its size."""
    size = int.from_bytes(b"".join(_chunks(connection, 4)))
    return sum(map(len, _chunks(connection, size)))


def _chunks(connection, left):
    while left:
        if not (chunk := connection.recv(min(left, READ_BYTES))):
            raise ConnectionError("the connection was closed before the end of a response")
        left -= len(chunk)
        yield chunk


def cpu_ms(route):
    """Returns the CPU time of the route's proxy so far."""
    return cpu_s(route.pid) * 1000 if route.pid else 0.0


def list_topics(route, connection, topic_count, version=12):
    """Lists all topics once."""
    before_ms = cpu_ms(route)
    began_s = time.monotonic()
    connection.sendall(metadata(None, version))
    assert receive(connection) > topic_count * TOPIC_BYTES_MIN, "the listing is no error response"
    wall_ms = (time.monotonic() - began_s) * 1000
    time.sleep(SETTLE_S)
    return Cost(cpu_ms(route) - before_ms, wall_ms)


def list_together(route, topic_count, clients=3):
    """Lets several new clients list all topics at once."""

    def one_client(_):
        with connect(route) as connection:
            list_topics(route, connection, topic_count)

    with ThreadPoolExecutor(clients) as pool:
        list(pool.map(one_client, range(clients)))


def read_pipelined(route, topic_count):
    """Sends a read for each of so many topics in one write, and awaits the responses."""
    reads = b"".join(metadata([topic_name(number)], correlation_id=number) for number in range(topic_count))
    with connect(route) as connection:
        connection.sendall(reads)
        for _ in range(topic_count):
            receive(connection)


def begin_topics(route, topic_count):
    """Lets a running librdkafka producer send a first record to each of so many topics."""
    errors = []
    producer = Producer(
        {"bootstrap.servers": f"{HOST}:{route.port}"}, on_delivery=lambda error, _: errors.append(error)
    )
    for names in ([WIDE_TOPIC], [f"begun-{number}" for number in range(topic_count)]):
        for name in names:
            producer.produce(name, b"record")
        assert not producer.flush(TIMEOUT_S), "all records are acknowledged"
    assert not any(errors), errors


@contextmanager
def neighbour(route, *, refreshes):
    """Runs a producer during the block; yields a list that gets the `Cost` of each acknowledgement.

    Args:
        refreshes: each produce follows a request for the metadata of the producer's 200 partitions.
    """
    requests = [metadata([WIDE_TOPIC]), PRODUCE] if refreshes else [PRODUCE]
    costs = []
    stopped = threading.Event()

    def produce(connection):
        before_ms = cpu_ms(route)
        began_s = time.monotonic()
        connection.sendall(b"".join(requests))
        for _ in requests:
            receive(connection)
        return Cost(cpu_ms(route) - before_ms, (time.monotonic() - began_s) * 1000)

    def keep_producing(connection):
        while not stopped.wait(PRODUCE_PAUSE_S):
            costs.append(produce(connection))
        costs.append(produce(connection))

    with connect(route) as connection, ThreadPoolExecutor(1) as pool:
        for _ in range(3):
            produce(connection)
        producing = pool.submit(keep_producing, connection)
        try:
            yield costs
        finally:
            stopped.set()
            producing.result()


def start_producers(route, library, *, clients, records, limit_s):
    """Starts Sarama's or kafka-go's producers together, and waits until they have sent their records."""
    arguments = (library, f"{HOST}:{route.port}", topic_name(0), clients, records, limit_s)
    command = [built_go_program("listers"), *map(str, arguments)]
    output = subprocess.run(command, check=True, stdout=subprocess.PIPE, timeout=limit_s + TIMEOUT_S).stdout
    return Producers(**json.loads(output))
