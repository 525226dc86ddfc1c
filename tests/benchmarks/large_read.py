"""How long Metadata of one topic takes beside another client's DescribeConfigs of 2 000 topics, on real Kafka.

One client is connected to each of three brokers. The first client reads twice, so that a sidecar routes the reads of
the other two to the first broker. The second client then sends the large read, and 30 ms later the third client sends
the small read. The routes take turns, and the sidecar has its default settings.

A probe between the reads lets clients return to their own brokers. So a sidecar runs more rounds, until it has routed
both reads to one broker often enough. A round also does not count if the small read overtakes the large read while the
sidecar still parses the large request.
"""

import argparse
import asyncio
import os
import ssl
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import AsyncExitStack, ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final
from unittest.mock import patch

from kio.schema.create_topics.v7.request import CreatableTopic, CreateTopicsRequest
from kio.schema.create_topics.v7.response import CreateTopicsResponse
from kio.schema.describe_configs.v4.request import DescribeConfigsRequest, DescribeConfigsResource
from kio.schema.errors import ErrorCode
from kio.schema.metadata.v12.request import MetadataRequest, MetadataRequestTopic
from kio.schema.metadata.v12.response import MetadataResponse
from kio.schema.types import TopicName
from kio.static.primitive import i8, i16, i32

from tests.benchmarks import routes
from tests.benchmarks.report import verdict
from tests.benchmarks.routes import BASELINE, DIRECT, HAPROXY, SIDECAR, environment_of
from tests.support import raw_topics
from tests.support.address import Address
from tests.support.kafka import KafkaCluster
from tests.support.kafka.ports import HOST, free_ports
from tests.support.raw_client import CLIENT_ID, PlainLogin, RawConnection, ask_once, decode_response, encode_request
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_admin import SidecarAdmin
from tests.support.workload import percentile

PLAINTEXT: Final = "PLAINTEXT"
SASL_SSL: Final = "SASL_SSL"
ONE_BROKER: Final = "direct, one broker"
"""All clients at the first broker, as with routed reads: shows what the large read costs within the broker."""
TARGET_MS: Final = 20
"""How much longer than directly the small read may take at the 90th percentile."""
WARM_UP_ROUNDS: Final = 2
ATTEMPTS_PER_ROUND: Final = 8
LOGIN: Final = PlainLogin.of("alice")
TOPIC_RESOURCE: Final = i8(2)
CONFIG_BYTES_MIN: Final = 500
"""The configuration of a topic is longer than this, and an error is shorter."""


@dataclass(frozen=True, slots=True)
class Route:
    """The addresses of the three brokers for clients, and the admin listener if the route is a sidecar."""

    addresses: Sequence[Address]
    admin: SidecarAdmin | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Round:
    """One small read beside one large read.

    Attributes:
        counts: the large read was in flight when the small read was sent, and a sidecar routed both to one broker.
    """

    small_ms: float
    large_ms: float
    counts: bool


class Reads:
    """The two reads. They are encoded once, and the large response is not decoded, which would delay the clients."""

    def __init__(self, topics: Sequence[str], head_start_ms: int) -> None:
        self.head_start_s = head_start_ms / 1000
        topic = MetadataRequestTopic(topic_id=None, name=TopicName(topics[0]))
        small = MetadataRequest(
            topics=(topic,), allow_auto_topic_creation=False, include_topic_authorized_operations=False
        )
        resources = tuple(
            DescribeConfigsResource(resource_type=TOPIC_RESOURCE, resource_name=name, configuration_keys=None)
            for name in topics
        )
        self._small = encode_request(small, 0)
        self._large = encode_request(DescribeConfigsRequest(resources=resources), 0)
        self._large_bytes_min = len(topics) * CONFIG_BYTES_MIN

    async def small_ms(self, client: RawConnection) -> float:
        """Returns how long the small read takes."""
        response, took_ms = await _timed(client, self._small)
        (topic,) = decode_response(response, MetadataResponse, 0).topics
        assert topic.error_code is ErrorCode.none, topic
        return took_ms

    async def large_ms(self, client: RawConnection) -> float:
        """Returns how long the large read takes."""
        response, took_ms = await _timed(client, self._large)
        assert len(response) >= self._large_bytes_min, f"DescribeConfigs returned only {len(response)} bytes"
        return took_ms


async def _timed(client: RawConnection, request: bytes) -> tuple[bytes, float]:
    began_s = time.perf_counter()
    await client.send_bytes(request)
    response = await client.receive_frame()
    return response, (time.perf_counter() - began_s) * 1000


def create_topics(cluster: KafkaCluster, count: int) -> list[str]:
    """Creates topics with one partition and one replica; returns their names once all brokers have applied them."""
    names = [f"topic-{number}" for number in range(count)]
    topics = tuple(
        CreatableTopic(
            name=TopicName(name), num_partitions=i32(1), replication_factor=i16(1), assignments=(), configs=()
        )
        for name in names
    )
    request = CreateTopicsRequest(topics=topics, timeout=raw_topics.TIMEOUT)
    response = ask_once(cluster.brokers[1], request, CreateTopicsResponse)
    assert {topic.error_code for topic in response.topics} == {ErrorCode.none}
    cluster.wait_caught_up(effective=True, timeout_s=180)
    return names


@contextmanager
def sidecar(cluster: KafkaCluster, protocol: str) -> Iterator[Route]:
    """Runs a sidecar; with SASL_SSL it has TLS on both sides, and repeats the clients' login at other brokers."""
    if protocol == PLAINTEXT:
        process = SidecarProcess(cluster.bootstrap)
    else:
        password_file = cluster.authority.ca_file.with_name("password")
        password_file.write_text(LOGIN.password)
        security = {
            "protocol": protocol,
            "ssl": {"ca_file": str(cluster.authority.ca_file)},
            "sasl": {"mechanism": "PLAIN", "username": LOGIN.username, "password_file": str(password_file)},
        }
        certificate = cluster.authority.sign("sidecar")
        files = {"cert_file": str(certificate.cert_file), "key_file": str(certificate.key_file)}
        listener = {"security": {"protocol": "SSL", "ssl": files}}
        process = SidecarProcess(
            cluster.sasl_tls_bootstrap, settings={"cluster": {"security": security}}, listener=listener
        )
    with process:
        yield Route([process.nodes[node_id] for node_id in cluster.brokers], SidecarAdmin(process.admin))


@contextmanager
def all_routes(cluster: KafkaCluster, protocol: str, baseline: Path | None) -> Iterator[dict[str, Route]]:
    """Runs the proxies. HAProxy passes TLS through."""
    brokers = list((cluster.brokers if protocol == PLAINTEXT else cluster.sasl_tls_brokers).values())
    with ExitStack() as stack:
        found = {DIRECT: Route(brokers), ONE_BROKER: Route([brokers[0]] * len(brokers))}
        if routes.missing() is None:
            ports = free_ports(len(brokers))
            for port, broker in zip(ports, brokers, strict=True):
                stack.enter_context(routes.haproxy(port, broker.port, None, threads=1))
            found[HAPROXY] = Route([Address(HOST, port) for port in ports])
        found[SIDECAR] = stack.enter_context(sidecar(cluster, protocol))
        if baseline is not None:
            with patch.dict(os.environ, environment_of(baseline)):
                found[BASELINE] = stack.enter_context(sidecar(cluster, protocol))
        yield found


async def connect(address: Address, tls: ssl.SSLContext | None) -> RawConnection:
    """Opens a connection; with TLS, also logs in."""
    client = RawConnection(*await asyncio.open_connection(*address, ssl=tls), CLIENT_ID)
    if tls is not None:
        await client.log_in(LOGIN)
    return client


def has_routed_both(admin: SidecarAdmin) -> bool:
    """Returns whether a sidecar has routed the large read, and after it the small read, to the same broker."""
    small, large = admin.rows("/recent")[:2]
    is_in_order = large["api"] == "DescribeConfigs"
    return is_in_order and small["decision"] == large["decision"] == "route" and small["broker"] == large["broker"]


async def run_round(route: Route, clients: Sequence[RawConnection], reads: Reads) -> Round:
    """Sends the small read while the large read is in flight."""
    first, monitor, application = clients
    await reads.small_ms(first)
    await reads.small_ms(first)
    large = asyncio.create_task(reads.large_ms(monitor))
    await asyncio.sleep(reads.head_start_s)
    overlaps = not large.done()
    small_ms = await reads.small_ms(application)
    large_ms = await large
    counts = overlaps and (route.admin is None or has_routed_both(route.admin))
    return Round(small_ms=small_ms, large_ms=large_ms, counts=counts)


async def measure(
    by_name: Mapping[str, Route], tls: ssl.SSLContext | None, reads: Reads, rounds: int
) -> dict[str, list[Round]]:
    """Returns all rounds of each route after the warm-up, once ``rounds`` of them count."""
    measured: dict[str, list[Round]] = {name: [] for name in by_name}
    async with AsyncExitStack() as stack:
        clients = {
            name: [await stack.enter_async_context(await connect(address, tls)) for address in route.addresses]
            for name, route in by_name.items()
        }
        for name in [*by_name] * WARM_UP_ROUNDS:
            await run_round(by_name[name], clients[name], reads)
        unfinished = list(by_name)
        for _ in range(ATTEMPTS_PER_ROUND * rounds):
            for name in unfinished:
                measured[name].append(await run_round(by_name[name], clients[name], reads))
            unfinished = [name for name in unfinished if sum(each.counts for each in measured[name]) < rounds]
    if unfinished:
        raise SystemExit(f"{', '.join(unfinished)}: too few small reads were routed, or sent, beside the large read")
    return measured


def table(protocol: str, measured: Mapping[str, Sequence[Round]]) -> str:
    """Returns a Markdown table with a row for each route. The target is for the greater of the two p90."""
    lines = [
        f"| {protocol}, ms | rounds that count | small p50 | small p90 | large p50 | small p90 of all rounds "
        "| p90 above direct |",
        "|---|---|---|---|---|---|---|",
    ]
    direct_ms = percentile([each.small_ms for each in measured[DIRECT] if each.counts], 90)
    for name, rounds in measured.items():
        counted = [each for each in rounds if each.counts]
        p50_ms, p90_ms = (percentile([each.small_ms for each in counted], share) for share in (50, 90))
        all_p90_ms = percentile([each.small_ms for each in rounds], 90)
        cells = (
            f"{len(counted)} of {len(rounds)}",
            f"{p50_ms:.1f}",
            f"{p90_ms:.1f}",
            f"{percentile([each.large_ms for each in counted], 50):.0f}",
            f"{all_p90_ms:.1f}",
            verdict(max(p90_ms, all_p90_ms) - direct_ms, TARGET_MS, at_most=True) if name == SIDECAR else "",
        )
        lines.append(f"| {name} | {' | '.join(cells)} |")
    return "\n".join(lines)


def main(arguments: Sequence[str] | None = None) -> None:
    """Measures and prints a table for each protocol."""
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.large_read", description=main.__doc__)
    parser.add_argument("--topics", type=int, default=2000, help="in the large read (2000)")
    parser.add_argument("--rounds", type=int, default=25, help="that count, for each protocol and route (25)")
    parser.add_argument(
        "--head-start-ms", type=int, default=30, help="of the large read; raise it if few rounds count (30)"
    )
    parser.add_argument("--baseline", type=Path, help="the checkout of another version to compare with")
    parser.add_argument("--quick", action="store_true", help="a short test run; the figures are not meaningful")
    args = parser.parse_args(arguments)
    if reason := routes.missing():
        sys.stdout.write(f"{reason}\n")
    with KafkaCluster(controllers=1) as cluster:
        reads = Reads(create_topics(cluster, args.topics), args.head_start_ms)
        trusting = ssl.create_default_context(cafile=cluster.authority.ca_file)
        for protocol, tls in ((PLAINTEXT, None), (SASL_SSL, trusting)):
            with all_routes(cluster, protocol, args.baseline) as by_name:
                measured = asyncio.run(measure(by_name, tls, reads, 2 if args.quick else args.rounds))
            sys.stdout.write(f"{table(protocol, measured)}\n\n")
            sys.stdout.flush()


if __name__ == "__main__":
    main()
