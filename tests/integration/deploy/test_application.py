"""The application of the Compose file: it uses its topics at once, and through a sidecar none is missing."""

import os
import subprocess
import sys
from pathlib import Path
from typing import Final

import pytest

from tests.support.backend import BackendThread
from tests.support.compose_backend import ComposeBackend
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_admin import SidecarAdmin
from tidegate.backend.cluster_settings import embedded

pytestmark = pytest.mark.slow

APPLICATION: Final = Path(__file__).parents[3] / "deploy/application/application.py"
LAG_MS: Final = 300


def last_line(bootstrap: object, rounds: int, **environment: str) -> str:
    result = subprocess.run(
        [sys.executable, APPLICATION, str(rounds)],
        env={**os.environ, "KAFKA_BOOTSTRAP_SERVERS": str(bootstrap), **environment},
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    assert result.returncode == 0, result.stderr
    return result.stdout.splitlines()[-1]


def test_no_topic_is_missing_through_the_sidecar() -> None:
    with BackendThread(embedded()) as cluster, SidecarProcess(cluster.bootstrap) as sidecar:
        cluster.lag(LAG_MS)
        assert last_line(sidecar.bootstrap, 2) == "2 topics created; 0 were missing when they were used"


def test_application_is_no_bulk_job(tmp_path):
    """Each round waits about a second for the late broker, and a bulk job begins after ten."""
    with ComposeBackend(tmp_path) as backend, SidecarProcess(backend.bootstrap) as sidecar:
        assert last_line(sidecar.bootstrap, 14) == "14 topics created; 0 were missing when they were used"
        assert SidecarAdmin(sidecar.admin).metric("tidegate_bulk_jobs_total") == 0


@pytest.mark.kafka
def test_records_pass_with_a_real_kafka(sidecar: SidecarProcess) -> None:
    assert last_line(sidecar.bootstrap, 1, RECORDS="1") == "1 topics created; 0 were missing when they were used"
