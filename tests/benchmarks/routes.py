"""The routes from a client to a broker: directly, through HAProxy, a plain relay, and the sidecar."""

import os
import shutil
import sys
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final
from unittest.mock import patch

from tests.benchmarks.processes import running
from tests.support.kafka.ports import HOST, free_ports
from tests.support.sidecar import SidecarProcess
from tidegate import builds

DIRECT: Final = "direct"
HAPROXY: Final = "HAProxy"
HAPROXY_LARGE: Final = "HAProxy 128 KiB"
RELAY: Final = "plain uvloop"
SIDECAR: Final = "sidecar"
INTERPRETED: Final = "interpreted"
BASELINE: Final = "baseline"

LARGE_BUFFER_BYTES: Final = 131072


@dataclass(frozen=True, slots=True, kw_only=True)
class Route:
    """The address for clients, and the process of the proxy, if any."""

    port: int
    pid: int | None = None


def missing() -> str | None:
    """Returns why HAProxy is omitted; None if it is installed."""
    return None if shutil.which("haproxy") else "haproxy is not installed: its columns and all ratios are omitted"


def environment_of(checkout: Path) -> dict[str, str]:
    """Returns the variables with which a new sidecar process runs the code of another checkout."""
    if not (checkout / "tidegate" / "__main__.py").is_file():
        raise SystemExit(f"{checkout} is no checkout of Tidegate")
    # Without PYTHONSAFEPATH, `python -m tidegate` finds the package in the working directory first.
    return {"PYTHONPATH": str(checkout.resolve()), "PYTHONSAFEPATH": "1"}


@contextmanager
def routes(broker_port: int, baseline: Path | None, haproxy_threads: int = 2) -> Iterator[Mapping[str, Route]]:
    """Runs all proxies for one broker, each in its own process; ``baseline`` is the checkout of another version."""
    with ExitStack() as stack:
        found = {DIRECT: Route(port=broker_port)}
        port, large_port, relay_port = free_ports(3)
        if missing() is None:
            for name, at, buffer_bytes in ((HAPROXY, port, None), (HAPROXY_LARGE, large_port, LARGE_BUFFER_BYTES)):
                found[name] = stack.enter_context(haproxy(at, broker_port, buffer_bytes, threads=haproxy_threads))
        command = [sys.executable, "-m", "tests.benchmarks.relay", str(relay_port), str(broker_port)]
        found[RELAY] = Route(port=relay_port, pid=stack.enter_context(running(command, relay_port)).pid)
        found[SIDECAR] = stack.enter_context(sidecar(broker_port))
        with patch.dict(os.environ, {builds.INTERPRETED: "1"}):
            found[INTERPRETED] = stack.enter_context(sidecar(broker_port))
        if baseline is not None:
            with patch.dict(os.environ, environment_of(baseline)):
                found[BASELINE] = stack.enter_context(sidecar(broker_port))
        yield found


@contextmanager
def sidecar(broker_port: int, ca_file: Path | None = None) -> Iterator[Route]:
    """Runs the sidecar with default settings for one broker, which has TLS if there is a ``ca_file``."""
    tls = ca_file and {"cluster": {"security": {"protocol": "SSL", "ssl": {"ca_file": str(ca_file)}}}}
    with SidecarProcess(f"{HOST}:{broker_port}", settings=tls) as process:
        (node,) = process.nodes.values()
        yield Route(port=node.port, pid=process.pid)


@contextmanager
def haproxy(
    port: int, broker_port: int, buffer_bytes: int | None, *, threads: int = 2, bind: str = "", server: str = ""
) -> Iterator[Route]:
    """Runs HAProxy in TCP mode, with its default buffers or larger ones, and further options of its two sides."""
    tune = "" if buffer_bytes is None else f"    tune.bufsize {buffer_bytes}\n"
    text = f"""global
    nbthread {threads}
    maxconn 4096
{tune}
defaults
    mode tcp
    timeout connect 5s
    timeout client 600s
    timeout server 600s

listen broker
    bind {HOST}:{port} {bind}
    server broker {HOST}:{broker_port} {server}
"""
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder) / "haproxy.cfg"
        file.write_text(text)
        with running(["haproxy", "-db", "-q", "-f", str(file)], port) as process:
            yield Route(port=port, pid=process.pid)
