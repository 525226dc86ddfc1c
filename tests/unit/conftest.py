"""What the tests on real sockets share."""

from functools import partial

import pytest

from tests.support.waiting import PATIENCE_S
from tidegate.backend.net.listener import listener
from tidegate.changes import observer, watching
from tidegate.cli import changes
from tidegate.sidecar import survey
from tidegate.sidecar.net.brokers.addresses import resolver
from tidegate.workload import client

PATIENCE_MS = int(1000 * PATIENCE_S)


@pytest.fixture
def patient(monkeypatch):
    """Lengthens the timeouts that no setting changes, because the peers are in the test's process, which may pause."""
    timeouts = survey.Timeouts(connect_ms=PATIENCE_MS, response_ms=PATIENCE_MS, head_ms=PATIENCE_MS)
    monkeypatch.setattr(survey, "surveying", partial(survey.surveying, timeouts=timeouts))
    monkeypatch.setattr(changes, "Connector", partial(changes.Connector, timeout_ms=PATIENCE_MS))
    monkeypatch.setattr(watching, "TIMEOUTS", timeouts)
    monkeypatch.setattr(observer, "RESPONSE_TIMEOUT_S", PATIENCE_S)
    monkeypatch.setattr(client, "TIMEOUT_S", PATIENCE_S)
    monkeypatch.setattr(resolver, "SLOW_S", PATIENCE_S)
    monkeypatch.setattr(listener, "TLS_HANDSHAKE_TIMEOUT_S", PATIENCE_S)
