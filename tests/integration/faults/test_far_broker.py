"""One of three brokers is far away, and no bootstrap server. Relays see where each new client starts."""

import socket

import pytest
from kio.schema.api_versions.v0.request import ApiVersionsRequest

from tests.support.backend import BackendThread
from tests.support.gateway import Gateway
from tests.support.raw_client import TIMEOUT_S, encode_request
from tests.support.sidecar import SidecarProcess

pytestmark = pytest.mark.slow

FAR = 3
CLIENTS = 24
STRAY_CLIENTS_MAX = 2
"""After a pause of the machine a near broker looks late, so the far broker may get a turn."""


def test_clients_start_at_near_brokers():
    with BackendThread() as backend, Gateway(backend.nodes) as gateway:
        gateway.delay(FAR, 150)
        with SidecarProcess(f"{gateway.nodes[1]},{gateway.nodes[2]}") as sidecar:
            sidecar.wait_for_line(f"broker {FAR} is up")
            for _ in range(CLIENTS):
                with socket.create_connection(sidecar.bootstrap, TIMEOUT_S) as client:
                    client.sendall(encode_request(ApiVersionsRequest(), 1, "newcomer"))
                    assert client.recv(4096)
    starts = gateway.requests_with("newcomer")
    assert starts.total() == CLIENTS
    assert starts[FAR] <= STRAY_CLIENTS_MAX, starts
