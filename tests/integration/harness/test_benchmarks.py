"""The benchmarks run: each needs its own machine and minutes, so here only what they have in common."""

import os
from unittest.mock import patch

import pytest

from tests.benchmarks import exchanges, large_responses, listings, peers, wide
from tests.benchmarks.routes import environment_of, sidecar
from tests.benchmarks.wide_runs import Run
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


def test_large_response_case_runs(capsys):
    large_responses.main(["--cases", "producer", "--partitions", "100", "--listings", "1"])
    first_cells = [line.split("|")[1].strip() for line in capsys.readouterr().out.splitlines() if line]
    assert first_cells[2::3] == ["listing 1"]


def test_listing_cases_run(capsys):
    program("go", "Go")
    listings.main(listings.QUICK)
    output = capsys.readouterr().out
    assert output.count("\n| direct |") == output.count("\n| sidecar |") == 8
    assert output.count("records not sent | 0.0 | <= 0 met") == 2


def _cells(output, column):
    return [line.split("|")[column].strip() for line in output.splitlines() if line.startswith("| ")][1:]


@pytest.mark.parametrize("cluster", ["backend", pytest.param("kafka", marks=[pytest.mark.kafka, pytest.mark.nightly])])
def test_wide_jobs_succeed(cluster, capsys):
    assert wide.main(["--quick", "--clusters", cluster, "--limit", "60"]) == 0
    output = capsys.readouterr().out
    assert "list" in _cells(output, 1)
    assert "over" not in output


def test_wide_job_ends_at_the_time_limit(capsys):
    wide.main(["--jobs", "describe", "--topics", "1", "--round-trips", "200", "--limit", "0"])
    assert _cells(capsys.readouterr().out, 5) == ["over 0 s → over 0 s"]


def test_wide_goals(capsys):
    few = {
        "direct": Run(seconds={"job": 1.0, "steady": 0.1}, exchanged_bytes=100),
        "sidecar": Run(seconds={"job": 2.0, "steady": 0.5}, sidecar_cpu_s=0.1),
    }
    many = {
        "direct": Run(seconds={"job": 5.0}, exchanged_bytes=2000),
        "sidecar": Run(seconds={"job": 9.0}, sidecar_cpu_s=1.5),
    }
    wide.print_goals(
        {
            wide.Case("produce", "kafka", 100, 50): few,
            wide.Case("produce", "kafka", 1000, 50): many,
            wide.Case("list", "kafka", 100, 50): {"direct": Run(seconds={"job": 1.0}), "sidecar": Run()},
        }
    )
    assert _cells(capsys.readouterr().out, 7) == ["<= 2.0 met", "<= 0.4 MISSED", "<= 20.0 met", "MISSED"]
