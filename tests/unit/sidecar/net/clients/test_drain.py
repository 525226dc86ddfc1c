"""The stop says how many clients it has not been able to wait for."""

import asyncio
from types import SimpleNamespace

import pytest

from tidegate.sidecar.net.admin.counters import Counters
from tidegate.sidecar.net.clients.drain import wait_for_clients


@pytest.mark.parametrize(
    ("connected", "warnings"), [(0, []), (2, ["closing 2 client connections that are still open"])]
)
async def test_clients_that_outlast_the_timeout_are_logged(caplog, connected, warnings):
    counters = Counters()
    counters.client_connections = connected
    await wait_for_clients(SimpleNamespace(counters=counters), 0, 60, asyncio.Event())
    assert [record.message for record in caplog.records if record.levelname == "WARNING"] == warnings
