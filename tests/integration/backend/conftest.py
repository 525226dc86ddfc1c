"""What the tests of the backend with real clients share."""

import pytest
from kafka.net.manager import KafkaConnectionManager

from tests.support.waiting import PATIENCE_S


@pytest.fixture(autouse=True)
def _patient_kafka_python(monkeypatch):
    """The library gives a login ten seconds, and its admin client has no setting for that."""
    monkeypatch.setitem(KafkaConnectionManager.DEFAULT_CONFIG, "socket_connection_setup_timeout_ms", 1000 * PATIENCE_S)
