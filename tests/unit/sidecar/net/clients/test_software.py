"""The name that a client gives in ApiVersions decides how its connection ends after a read timed out."""

import asyncio
from dataclasses import replace

import pytest

from tests.support.fake_broker import FakeCluster
from tests.support.sidecar import PATIENT
from tests.support.sidecar_app import serving
from tests.support.waiting import until
from tests.unit.sidecar.net.traffic import request
from tidegate.codec import encode_request
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.frames import SIZE_BYTES
from tidegate.codec.headers import RequestHeader, encode_request_header
from tidegate.codec.software import Software, software_of

NOTHING = request(ApiKey.METADATA, 12, {"topics": [], "allow_auto_topic_creation": False})


def offer(name: str) -> bytes:
    return request(ApiKey.API_VERSIONS, 3, {"client_software_name": name, "client_software_version": "1"})


async def ending(name: str) -> bytes:
    """Returns the data received after a read has timed out, until the connection is closed."""
    async with FakeCluster(1) as cluster:
        bootstrap = str(cluster.brokers[1].address)
        async with serving(bootstrap, consistency=PATIENT) as sidecar:
            at = sidecar.nodes[1]
            reader, writer = await asyncio.open_connection(at.host, at.port)
            try:
                for each in (offer(name), NOTHING):
                    writer.write(each)
                    await reader.readexactly(int.from_bytes(await reader.readexactly(SIZE_BYTES)))
                (session,) = sidecar.app.driver.core.sessions
                await until(lambda: not session.bound.brokers)
                session.bound.visible = cluster.commit(seen_by=())
                gate = sidecar.app.driver.core.gate
                gate.reconfigure(replace(gate.purgatory.settings, wait_timeout_ms=1))
                writer.write(NOTHING)
                return await reader.read()
            finally:
                writer.close()


async def test_franz_go_gets_a_connection_reset() -> None:
    with pytest.raises(ConnectionResetError):
        await ending("kgo")


async def test_others_see_their_connection_close() -> None:
    assert await ending("apache-kafka-java") == b""


@pytest.mark.parametrize(
    ("version", "body", "found"),
    [
        (3, {"client_software_name": "kgo", "client_software_version": "1"}, Software.FRANZ_GO),
        (3, {"client_software_name": "sarama", "client_software_version": "1"}, Software.SARAMA),
        (3, {"client_software_name": "not-kgo", "client_software_version": "1"}, Software.OTHER),
        (3, None, Software.OTHER),
        (2, {}, Software.UNNAMED),
        (0, {}, Software.AIOKAFKA),
        (3, {"client_software_name": "librdkafka", "client_software_version": "1"}, Software.LIBRDKAFKA),
        (3, {"client_software_name": "version 0", "client_software_version": "1"}, Software.OTHER),
    ],
    ids=[
        "franz-go",
        "sarama",
        "another",
        "cut off",
        "before KIP-511",
        "aiokafka",
        "librdkafka",
        "a value that is no name",
    ],
)
def test_the_name_is_read(version: int, body: dict[str, str] | None, found: Software) -> None:
    header = RequestHeader(api_key=ApiKey.API_VERSIONS, api_version=version, correlation_id=1, client_id="app")
    rest = b"" if body is None else encode_request(ApiKey.API_VERSIONS, version, body)
    assert software_of(encode_request_header(header) + rest) is found
