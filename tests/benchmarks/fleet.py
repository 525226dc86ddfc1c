"""What a fleet of sidecars costs a cluster: the requests of one are recorded, and replayed for thousands.

    python -m tests.benchmarks.fleet [--minutes 10] [--sidecars 1000 10000] [--baseline CHECKOUT]

The cluster has three brokers, each 2 ms from the controllers. The recorded sidecar has its default settings, serves a
steady producer and consumer, and is scraped and checked for readiness. In the replay each sidecar sends the same
requests, from a random moment of the recording on, and with the brokers in another order. The sidecars share some
hundred connections, enough that none waits for another's response. Meanwhile a direct client creates topics.

The number of requests varies at random and with the machine, so several sidecars are recorded at once, and with
`--baseline` as many of another version. `--sidecars` without a number ends the benchmark after the recording.

All of that shares one machine, which a large fleet can keep busy. So the largest is also replayed with nothing but its
DescribeQuorum requests: only those wait in line with writes, however many cores the brokers have.

Last, the recorded sidecar is timed after pauses, beside one that asks every second.
"""

import argparse
import asyncio
import multiprocessing
import os
import random
import socket
import statistics
import sys
import time
from collections import Counter, deque
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, ExitStack
from itertools import count
from pathlib import Path
from unittest.mock import patch

import uvloop
from confluent_kafka import Consumer, Producer

from tests.benchmarks.report import verdict
from tests.benchmarks.routes import environment_of
from tests.support.gateway import Gateway
from tests.support.kafka import KafkaCluster
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_admin import SidecarAdmin
from tests.unit.sidecar.net.messages import request
from tidegate.codec import decode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.frames import frame
from tidegate.codec.headers import read_request_header, response_body_offset

CONTROLLER_MS = 2
SCRAPE_S = 5
CONNECTIONS = 200
"""To each broker."""
ROUND_S = 5.0
TARGET_SIDECARS = 10_000
TARGET_RATIO = 1.2
RECORDED = 4
BUDGET = 1.1
"""The most requests that a sidecar may send for each request of the baseline."""
QUIET_S = 3.0
"""Long enough for an election, so a longer pause changes nothing for the lease check."""
TOPICS = count()
STOP = 2**31 - 1


def ask(connection, framed):
    connection.sendall(framed)
    return connection.recv(int.from_bytes(connection.recv(4, socket.MSG_WAITALL)), socket.MSG_WAITALL)


def create_topic(connection):
    """Returns the ms that it took."""
    topic = {"name": f"fleet-{next(TOPICS)}", "num_partitions": 1, "replication_factor": 1}
    creation = request(ApiKey.CREATE_TOPICS, 7, 1, {"topics": [topic], "timeout_ms": 30_000})
    started_s = time.monotonic()
    payload = ask(connection, creation)
    took_ms = (time.monotonic() - started_s) * 1000
    start = response_body_offset(payload, ApiKey.CREATE_TOPICS, 7)
    assert not decode_response(ApiKey.CREATE_TOPICS, 7, payload, start)["topics"][0]["error_code"]
    return took_ms


# The recording


def serve_steadily(sidecar, seconds):
    settings = {"bootstrap.servers": str(sidecar.bootstrap)}
    producer, admin = Producer(settings), SidecarAdmin(sidecar.admin)
    consumer = Consumer({**settings, "group.id": f"steady-{sidecar.admin}", "auto.offset.reset": "earliest"})
    consumer.subscribe(["fleet-0"])
    ends_s, scrape_s, consumed = time.monotonic() + seconds, 0.0, 0
    while time.monotonic() < ends_s:
        producer.produce("fleet-0", b"record")
        producer.poll(0.1)
        consumed += len(consumer.consume(10, 0.1))
        if time.monotonic() > scrape_s:
            scrape_s = time.monotonic() + SCRAPE_S
            admin.metric("tidegate_ready")
            admin.get("/readyz")
    producer.flush()
    consumer.close()
    assert consumed


async def record(kafka, seconds, environment, starting):
    """Returns the second, the broker and the payload of each request of a sidecar, from its start on."""
    async with AsyncExitStack() as stack:
        gateway = await stack.enter_async_context(Gateway(kafka.brokers))
        # All threads share the environment, so one sidecar starts at a time.
        async with starting:
            with patch.dict(os.environ, environment):
                sidecar = stack.enter_context(await asyncio.to_thread(SidecarProcess, gateway.bootstrap))
        # The default executor has too few threads for all sidecars.
        with ThreadPoolExecutor(1) as thread:
            await asyncio.wrap_future(thread.submit(serve_steadily, sidecar, seconds))
    requests = gateway.own_requests()
    started_s = requests[0].at_s
    return [(each.at_s - started_s, each.node_id, each.payload) for each in requests if each.at_s < started_s + seconds]


async def record_several(kafka, seconds, environments):
    """Returns the recordings of each version."""
    # The first consumer makes Kafka create the offsets topic, which no sidecar at a cluster in use waits for.
    with SidecarProcess(kafka.bootstrap) as first:
        serve_steadily(first, 15)
    starting = asyncio.Lock()
    versions = list(environments) * RECORDED
    recordings = await asyncio.gather(*(record(kafka, seconds, environments[name], starting) for name in versions))
    return {name: recordings[index :: len(environments)] for index, name in enumerate(environments)}


def print_budget(recordings):
    header = ["requests of each", *recordings]
    if "baseline" in recordings:
        header.append("ratio")
    rows = [header, ["---"] * len(header)]
    # In the first minute, the clients' start causes most requests.
    for label, since_s in (("in all", 0), ("after the first minute", 60)):
        counts = {
            version: [sum(at_s >= since_s for at_s, *_ in recording) for recording in of_version]
            for version, of_version in recordings.items()
        }
        row = [label, *(", ".join(map(str, each)) for each in counts.values())]
        if baseline := sum(counts.get("baseline", ())):
            ratio = sum(counts["sidecar"]) / baseline
            row.append(f"{ratio:.2f} {verdict(ratio, BUDGET, at_most=True)}")
        rows.append(row)
    print_rows(rows)


def print_recording(recording, seconds):
    counts = Counter((node_id, read_request_header(payload)[0].api_key) for _, node_id, payload in recording)
    node_ids = sorted({node_id for node_id, _ in counts})
    rows = [("requests in the recording", *(f"broker {n}" for n in node_ids)), ("---",) * (1 + len(node_ids))]
    rows += [(ApiKey(key).name, *(counts[n, key] for n in node_ids)) for key in sorted({key for _, key in counts})]
    totals = [sum(number for (n, _), number in counts.items() if n == node_id) for node_id in node_ids]
    print_rows([*rows, ("seconds between two", *(f"{seconds / total:.1f}" for total in totals))])


# The replay


class Replaying(asyncio.Protocol):
    """A connection that returns to its pool with each response."""

    def __init__(self, pool, answered):
        self._pool, self._answered, self._received = pool, answered, b""

    def connection_made(self, transport):
        self._transport = transport
        self._pool.append(transport)

    def data_received(self, data):
        self._received += data
        if len(self._received) >= 4 + int.from_bytes(self._received[:4]):
            self._received = b""
            self._answered.value += 1
            self._pool.append(self._transport)


def sent_by(fleet, recording):
    return [each for each in recording if fleet >= 0 or int.from_bytes(each[2][:2]) == ApiKey.DESCRIBE_QUORUM]


def busy_and_all_ticks():
    """Of all cores, since the machine was started."""
    ticks = list(map(int, Path("/proc/stat").read_text().split()[1:9]))
    return sum(ticks) - ticks[3] - ticks[4], sum(ticks)


async def replay(brokers, recording, seconds, sidecars, answered):
    """Sends for as many sidecars as the shared value says, until `STOP`; for a negative number only DescribeQuorum."""
    loop, node_ids = asyncio.get_running_loop(), sorted(brokers)
    pools = {node_id: deque() for node_id in node_ids}
    for node_id, pool in pools.items():
        for _ in range(CONNECTIONS):
            await loop.create_connection(lambda pool=pool: Replaying(pool, answered), *brokers[node_id])
    while (fleet := sidecars.value) != STOP:
        requests = [(at_s, node_ids.index(n), frame(payload)) for at_s, n, payload in sent_by(fleet, recording)]
        horizon_s, plan = 2 * ROUND_S, []
        for _ in range(abs(fleet)):
            shift_s, turn = random.uniform(0, seconds), random.randrange(len(node_ids))
            due = (((at_s + shift_s) % seconds, index, sent) for at_s, index, sent in requests)
            plan += [(at_s, node_ids[(n + turn) % len(node_ids)], sent) for at_s, n, sent in due if at_s < horizon_s]
        planned, started_s = deque(sorted(plan)), time.monotonic()
        answered.value = 0
        while sidecars.value == fleet:
            while planned and planned[0][0] <= time.monotonic() - started_s and pools[planned[0][1]]:
                _, node_id, sent = planned.popleft()
                pools[node_id].popleft().write(sent)
            await asyncio.sleep(0.001)


def with_fleets(kafka, recording, seconds, fleets, rounds):
    """Returns the ms of each CreateTopics, the fleet's responses a second and the busy share of the cores, by fleet."""
    sidecars, answered = multiprocessing.RawValue("i", 0), multiprocessing.RawValue("q", 0)
    sender = multiprocessing.Process(
        target=lambda: uvloop.run(replay(kafka.brokers, recording, seconds, sidecars, answered)), daemon=True
    )
    sender.start()
    took_ms, rates, busy = ({fleet: [] for fleet in (0, *fleets, -max(fleets))} for _ in range(3))
    with ExitStack() as stack:
        connections = [stack.enter_context(socket.create_connection(at)) for at in kafka.brokers.values()]
        # The first round lets the brokers compile what they run.
        for number in range(-1, rounds):
            for fleet in took_ms:
                sidecars.value = fleet
                time.sleep(ROUND_S / 2)
                times_ms, before, since_s = [], answered.value, time.monotonic()
                ticks = busy_and_all_ticks()
                while time.monotonic() < since_s + ROUND_S:
                    times_ms.append(create_topic(connections[len(times_ms) % len(connections)]))
                    time.sleep(0.2)
                if number >= 0:
                    took_ms[fleet] += times_ms
                    rates[fleet].append((answered.value - before) / (time.monotonic() - since_s))
                    used, passed = (now - then for now, then in zip(busy_and_all_ticks(), ticks, strict=True))
                    busy[fleet].append(used / passed)
    sidecars.value = STOP
    sender.join()
    return took_ms, rates, busy


# After a pause


def after_pauses(kafka, rounds):
    """Prints how long the first request after a pause takes, by default and with a probe every second."""

    def read(sidecar):
        with socket.create_connection(sidecar.nodes[1]) as connection:
            ask(connection, request(ApiKey.METADATA, 12, 1, {"topics": []}))

    def write(sidecar):
        with socket.create_connection(sidecar.nodes[1]) as connection:
            create_topic(connection)

    def token(sidecar):
        assert SidecarAdmin(sidecar.admin).get(f"/token?session=client_id:{next(TOPICS)}")[0] == 200

    cases = {
        "CreateTopics": ({}, write),
        "the first read of a session": ({"scope": "connection"}, read),
        "`/token` of a new session": ({"scope": "client_id"}, token),
        "a `linearizable` read": ({"level": "linearizable"}, read),
    }
    rows = [("median ms after a pause", "default", "idle_interval_ms: 1000"), ("---",) * 3]
    for name, (consistency, operation) in cases.items():
        with ExitStack() as stack:
            took_ms = {}
            for interval_ms in (None, 1000):
                settings = {"consistency": consistency, "cluster": {"probe": {"idle_interval_ms": interval_ms}}}
                took_ms[stack.enter_context(SidecarProcess(kafka.bootstrap, settings=settings))] = []
            for _ in range(rounds):
                for sidecar, times_ms in took_ms.items():
                    time.sleep(QUIET_S / 2 + random.uniform(0, 0.25))
                    started_s = time.monotonic()
                    operation(sidecar)
                    times_ms.append((time.monotonic() - started_s) * 1000)
        rows.append((name, *(f"{statistics.median(times_ms):.1f}" for times_ms in took_ms.values())))
    print_rows(rows)


def print_rows(rows):
    sys.stdout.write("".join(f"| {' | '.join(map(str, row))} |\n" for row in rows) + "\n")
    sys.stdout.flush()


def main(arguments: Sequence[str] | None = None) -> None:
    """Prints the recorded requests, the time of CreateTopics beside each fleet, and that of requests after a pause."""
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.fleet", description=main.__doc__)
    parser.add_argument("--minutes", type=float, default=10.0, help="of the recording")
    parser.add_argument("--sidecars", type=int, nargs="*", default=[5000, TARGET_SIDECARS], help="a row for each")
    parser.add_argument("--rounds", type=int, default=5, help="in which the fleets take turns")
    parser.add_argument("--baseline", type=Path, help="the checkout of another version, to record at the same time")
    args = parser.parse_args(arguments)
    environments = {"sidecar": {}}
    if args.baseline:
        environments["baseline"] = environment_of(args.baseline)
    seconds = args.minutes * 60
    with KafkaCluster() as kafka:
        kafka.lag_everywhere(CONTROLLER_MS, feed_only=False)
        with socket.create_connection(kafka.brokers[1]) as connection:
            create_topic(connection)
        recordings = asyncio.run(record_several(kafka, seconds, environments))
        recording = recordings["sidecar"][0]
        print_recording(recording, seconds)
        print_budget(recordings)
        if not args.sidecars:
            return
        took_ms, rates, busy = with_fleets(kafka, recording, seconds, args.sidecars, args.rounds)
        rows = [("sidecars", "requests a second", "answered", "cores busy", "CreateTopics, median ms", "p90", "ratio")]
        rows.append(("---",) * len(rows[0]))
        for fleet, times_ms in took_ms.items():
            median_ms, p90_ms = statistics.median(times_ms), statistics.quantiles(times_ms, n=10)[-1]
            ratio = median_ms / statistics.median(took_ms[0])
            judged = f"{ratio:.2f} {verdict(ratio, TARGET_RATIO, at_most=True) if fleet else ''}"
            sent, answered = abs(fleet) * len(sent_by(fleet, recording)) / seconds, statistics.mean(rates[fleet])
            name = fleet if fleet >= 0 else f"{-fleet}, only DescribeQuorum"
            load = f"{sent:.0f}", f"{answered:.0f}", f"{statistics.mean(busy[fleet]):.0%}"
            rows.append((name, *load, f"{median_ms:.1f}", f"{p90_ms:.1f}", judged))
        print_rows(rows)
        after_pauses(kafka, 2 * args.rounds - 1)


if __name__ == "__main__":
    main()
