"""The memory of idle TLS connections that once carried a megabyte each way.

    python -m tests.benchmarks.tls_memory [--connections 1000]

The broker is the stub in C, behind HAProxy for TLS. Eight clients at a time produce and fetch, and then stay connected.
"""

import argparse
import socket
import ssl
import sys
import tempfile
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Final

from tests.benchmarks import exchanges, peers, routes
from tests.benchmarks.processes import resident_mb
from tests.benchmarks.report import verdict
from tests.support.address import Address
from tests.support.certificates import Authority
from tests.support.kafka.ports import HOST, free_ports
from tests.support.sidecar import SidecarProcess
from tidegate.sidecar.descriptors import raise_limit

KB_MAX: Final = 100
"""For each side of the sidecar that has TLS."""
AT_ONCE: Final = 8
SIDES: Final = {"to brokers": (True, False), "listener": (False, True), "both": (True, True)}


def used_connection(address: Address, context: ssl.SSLContext | None) -> socket.socket:
    """Returns a connection that has fetched and produced a megabyte."""
    connection = socket.create_connection((address.host, address.port), timeout=60)
    if context is not None:
        connection = context.wrap_socket(connection, server_hostname=address.host)
    with connection.makefile("rb") as responses:
        for request in exchanges.large_requests():
            connection.sendall(request)
            size = int.from_bytes(responses.read(4))
            if not size or len(responses.read(size)) < size:
                raise ConnectionError("the sidecar has closed the connection")
    return connection


def measure(authority: Authority, connections: int, *, to_brokers: bool, to_clients: bool) -> tuple[float, float]:
    """Returns the resident MB of a sidecar before and with the connections."""
    stub_port, tls_port = free_ports(2)
    port, both_file = tls_port if to_brokers else stub_port, authority.sign("own").both_file
    settings = {"cluster": {"security": {"protocol": "SSL", "ssl": {"ca_file": str(authority.ca_file)}}}}
    listener = {"security": {"protocol": "SSL", "ssl": {"cert_file": str(both_file)}}}
    context = ssl.create_default_context(cafile=authority.ca_file) if to_clients else None
    with (
        peers.stub(stub_port, exchanges.stub_responses(port)),
        routes.haproxy(tls_port, stub_port, None, bind=f"ssl crt {both_file}"),
        SidecarProcess(
            f"{HOST}:{port}",
            settings=settings if to_brokers else None,
            listener=listener if to_clients else None,
        ) as sidecar,
        ExitStack() as stack,
        ThreadPoolExecutor(AT_ONCE) as clients,
    ):
        before_mb = resident_mb(sidecar.pid)
        for connection in clients.map(lambda _: used_connection(sidecar.nodes[1], context), range(connections)):
            stack.enter_context(connection)
        return before_mb, resident_mb(sidecar.pid)


def main(arguments: Sequence[str] | None = None) -> None:
    """Measures and prints the table."""
    parser = argparse.ArgumentParser(prog="python -m tests.benchmarks.tls_memory", description=main.__doc__)
    parser.add_argument("--connections", type=int, default=1000)
    connections = parser.parse_args(arguments).connections
    if (reason := peers.missing() or routes.missing()) is not None:
        sys.stdout.write(f"left out: {reason}\n")
        return
    raise_limit()
    sys.stdout.write(f"| TLS | MB before | with {connections} idle clients | kB each | target |\n{'|---' * 5}|\n")
    with tempfile.TemporaryDirectory() as folder:
        authority = Authority(Path(folder))
        for name, (to_brokers, to_clients) in SIDES.items():
            before_mb, idle_mb = measure(authority, connections, to_brokers=to_brokers, to_clients=to_clients)
            each_kb = (idle_mb - before_mb) * 1000 / connections
            target = verdict(each_kb, KB_MAX * (to_brokers + to_clients), at_most=True)
            sys.stdout.write(f"| {name} | {before_mb:.1f} | {idle_mb:.1f} | {each_kb:.0f} | {target} |\n")
            sys.stdout.flush()


if __name__ == "__main__":
    main()
