"""A password that comes through a pipe stops neither logins nor reloads."""

import asyncio
import os
import threading

import pytest

from tests.support.fake_broker import FakeCluster
from tests.support.fake_login import FakeSasl
from tests.support.sidecar_app import serving
from tests.support.waiting import until
from tests.unit.sidecar.net.credentials.logins import is_served


@pytest.mark.ci
async def test_pipe_that_is_written_once(tmp_path, caplog):
    pipe = tmp_path / "password"
    os.mkfifo(pipe)
    threading.Thread(target=pipe.write_text, args=["first"], daemon=True).start()
    sasl = {"mechanism": "PLAIN", "username": "alice", "password_file": str(pipe)}
    section = {"security": {"protocol": "SASL_PLAINTEXT", "sasl": sasl}}
    async with (
        FakeCluster(sasl=FakeSasl({"alice": "first"})) as cluster,
        serving(str(cluster.brokers[1].address), cluster=section, listener={"identity": "sidecar"}) as sidecar,
    ):
        assert await is_served(sidecar)
        await sidecar.app.reload()
        assert sidecar.app.driver.counters.reloads == {"done": 1}
        assert await is_served(sidecar)
        assert caplog.text.count(f"{pipe}: is a pipe without a writer") == 1
        await asyncio.to_thread(pipe.write_text, "second")
        access = sidecar.app.driver.broker_pool.connector.access
        await until(lambda: access.current().password == "second")
