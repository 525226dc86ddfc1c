"""The settings of the gate."""

from dataclasses import replace

import pytest

from tests.unit.sidecar.core.routing.starts import config_of
from tidegate.sidecar.core.routing.settings import Barrier, GateSettings
from tidegate.sidecar.core_settings import gate_settings


def test_the_defaults_that_tests_of_the_core_use_are_the_products_but_for_the_barrier_and_busy_brokers():
    assert replace(gate_settings(config_of()), write_barrier=Barrier.NONE, busy_timeout_ms=None) == GateSettings()


@pytest.mark.parametrize(
    ("stall_limit_ms", "delays_records", "timeout_ms"),
    [(100, True, 100), (100, False, 500), (900, True, 500), (None, True, 500)],
)
def test_a_request_that_may_delay_records_waits_for_the_shorter_limit(stall_limit_ms, delays_records, timeout_ms):
    settings = GateSettings(wait_timeout_ms=500, stall_limit_ms=stall_limit_ms)
    assert settings.timeout_ms_of(delays_records=delays_records) == timeout_ms
