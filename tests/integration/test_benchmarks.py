"""The benchmarks run: each needs its own machine and minutes, so here only what they have in common."""

import os
from unittest.mock import patch

import pytest

from tests.benchmarks import exchanges, peers, scale
from tests.benchmarks.routes import environment_of, sidecar
from tests.support.kafka.ports import free_ports
from tests.support.programs import program
from tests.support.sidecar import SidecarError

pytestmark = pytest.mark.slow


def test_the_sidecar_accepts_the_stub_broker() -> None:
    program("gcc", "gcc")
    (port,) = free_ports(1)
    with peers.stub(port, exchanges.stub_responses(port)), sidecar(port) as route:
        found = peers.load(route.port, exchanges.heartbeat(), connections=1, in_flight=1, seconds=0.1)
    assert found is not None
    assert found.responses > 0


def test_baseline_runs_its_own_code(tmp_path):
    package = tmp_path / "tidegate"
    package.mkdir()
    (package / "__init__.py").touch()
    (package / "__main__.py").write_text("raise SystemExit('the other checkout')")
    (port,) = free_ports(1)
    with patch.dict(os.environ, environment_of(tmp_path)), pytest.raises(SidecarError, match="the other checkout"):
        sidecar(port).__enter__()


def test_baseline_must_be_a_checkout(tmp_path):
    with pytest.raises(SystemExit, match="no checkout"):
        environment_of(tmp_path)


def test_scale_restarts_the_backend():
    assert scale.measure("backend", scale.backend(is_one_process=True), topics=20).elections >= 1
