"""The line for `systemctl status`."""

import pytest

from tidegate.sidecar.net.admin.reports import Readiness
from tidegate.sidecar.service_status import status_line

READY = "tidegate ready: bootstrap 127.0.0.1:19092"


@pytest.mark.parametrize(
    ("ready", "guarantee", "reasons", "ready_line", "expected"),
    [
        (True, "full", (), READY, READY),
        (True, "full", ("a certificate ends",), READY, "ready, guarantee full: a certificate ends"),
        (True, "none", ("first", "second"), READY, "ready, guarantee none: first"),
        (True, "degraded", ("a\nSTOPPING=1",), READY, "ready, guarantee degraded: a\\nSTOPPING=1"),
        (False, "full", ("draining",), READY, "not ready: draining"),
        (False, "none", ("no broker is reachable",), None, "waiting for Kafka: no broker is reachable"),
    ],
)
def test_status(ready, guarantee, reasons, ready_line, expected):
    readiness = Readiness(ready=ready, guarantee=guarantee, reasons=reasons)
    assert status_line(readiness, ready_line, is_reload_refused=False) == expected


def test_a_long_reason_fits_in_a_message_with_the_refused_reload():
    readiness = Readiness(ready=True, guarantee="none", reasons=("\U0001f30a" * 5000,))
    line = status_line(readiness, READY, is_reload_refused=True)
    assert line.endswith("; the last reload was refused, see the log")
    assert len(line.encode()) < 4000
