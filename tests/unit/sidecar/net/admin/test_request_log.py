"""At level debug, the sidecar logs why each request was held or routed."""

import json
import logging
import re

import pytest

from tests.support.simulated_time import at, in_simulated_time, sleep_until
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.simulated_sidecar import (
    CREATE,
    FETCH,
    FEW_PROBES,
    LIST_OFFSETS,
    METADATA,
    NO_BARRIER,
    ON_USE,
    ORDERS,
    simulated,
)
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar import logs
from tidegate.sidecar.net.admin import reports, request_log
from tidegate.sidecar.reloading import SecurityFiles


@pytest.fixture
def lines(caplog):
    """Returns a function that takes the lines which were logged since its last call."""
    caplog.set_level(logging.DEBUG, logs.LOGGER)

    def take():
        taken = [record.getMessage() for record in caplog.records if record.name == "tidegate.requests"]
        caplog.clear()
        return taken

    return take


def latest_sentence(sidecar):
    driver = sidecar.app.driver
    return reports.recent_rows(driver.core, driver.now_ms())[0]["text"]


@in_simulated_time
async def test_held_write(network, lines):
    async with simulated(network) as sidecar:
        at(1, sidecar.catch_up)
        await sidecar.create_topic()
        (line,) = lines()
        assert re.fullmatch(
            r"CreateTopics v7 waited 1 \d+ ms .* longest for broker.* answered when all brokers had the change", line
        )
        assert line == latest_sentence(sidecar)


@in_simulated_time
async def test_each_routed_read(network, lines):
    async with simulated(network, consistency=NO_BARRIER) as sidecar:
        reader = await sidecar.connect(2)
        await sidecar.create_topic()
        for _ in range(5):
            await reader.ask(METADATA)
        logged = lines()
        assert len(logged) == len(sidecar.reads(1)) == 5
        assert all("offset 101 (" in line and "sent to broker 1" in line for line in logged)


@in_simulated_time
async def test_read_on_fast_route(network, lines):
    async with simulated(network, consistency=NO_BARRIER) as sidecar:
        near = await sidecar.connect(1, first=METADATA)
        reader = await sidecar.connect(2, first=METADATA)
        await sidecar.create_topic()
        # The first read opens a channel to broker 1, and the second leaves a promise on broker 1.
        await reader.ask(METADATA)
        await near.ask(METADATA)
        lines()
        sidecar.brokers[1].asked.clear()
        for _ in range(5):
            await reader.ask(METADATA)
        logged = lines()
        assert len(logged) == len(sidecar.reads(1)) == 5
        assert all("sent to broker 1" in line for line in logged)


@in_simulated_time
async def test_direct_requests_get_no_line(network, lines):
    async with simulated(network) as sidecar:
        client = await sidecar.connect(first=METADATA)
        lines()
        for data in (METADATA, FETCH, METADATA, LIST_OFFSETS):
            await client.ask(data)
        assert lines() == []


@pytest.mark.parametrize(
    ("on_timeout", "ending"),
    [("error", "answered with an error"), ("close", "connection closed"), ("stale", "which may have been behind")],
)
@in_simulated_time
async def test_timed_out_read(network, lines, on_timeout, ending):
    async with simulated(
        network, consistency={**NO_BARRIER, "wait_timeout_ms": 200, "on_timeout": on_timeout}
    ) as sidecar:
        await sidecar.hold_reads()
        await (await sidecar.connect()).ask(request(ApiKey.DESCRIBE_CLUSTER, 1, 7, {"endpoint_type": 1}))
        (line,) = lines()
        assert line.startswith(
            "DescribeCluster v1 waited 200 ms for metadata offset 101 (because of this client's CreateTopics"
        )
        assert line.endswith(ending)


@in_simulated_time
async def test_client_that_left(network, lines):
    async with simulated(network, consistency=NO_BARRIER) as sidecar:
        await sidecar.hold_reads()
        client = await sidecar.connect()
        await client.send(METADATA)
        client.close()
        await sleep_until(5)
        (line,) = lines()
        assert line == "Metadata of client reader waited under 1 ms (reason: own write); the client disconnected"


@in_simulated_time
async def test_held_first_use(network, lines):
    async with simulated(network, consistency=ON_USE, cluster={"probe": FEW_PROBES}) as sidecar:
        client = await sidecar.connect(2)
        await sidecar.create_topic()
        at(1, sidecar.catch_up)
        await client.ask(request(ApiKey.LIST_OFFSETS, 7, 4, ORDERS, about="reader"))
        (line,) = lines()
        assert re.fullmatch(
            r"ListOffsets of client reader waited [\d ]+ ms \(reason: first use\); continued when .* were ready", line
        )


@in_simulated_time
async def test_client_id_stays_text(network, lines):
    async with simulated(network, consistency=NO_BARRIER) as sidecar:
        await sidecar.create_topic()
        await sidecar.connect(2, first=request(ApiKey.METADATA, 12, 2, {"topics": []}, about="%s\n\x1b[31m"))
        (line,) = lines()
        assert line.startswith(r"Metadata v12 of client '%s\n\x1b[31m' ")


@in_simulated_time
async def test_reload_turns_lines_on_and_off(network, capsys, monkeypatch):
    monkeypatch.setattr(logging.getLogger(), "handlers", [])
    async with simulated(network, consistency=NO_BARRIER) as sidecar:
        await sidecar.create_topic()
        reader = await sidecar.connect(2, first=METADATA)
        for level, count in (("debug", 1), ("info", 0), ("debug", 1), ("info", 0)):
            section = sidecar.app.config.logging.model_copy(update={"level": level, "format": "json"})
            config = sidecar.app.config.model_copy(update={"logging": section})
            sidecar.app.reconfigure(config, SecurityFiles(config, config))
            await reader.ask(METADATA)
            records = map(json.loads, capsys.readouterr().err.splitlines())
            assert sum(record["logger"] == "tidegate.requests" for record in records) == count


@in_simulated_time
async def test_no_sentence_is_built_at_info(network, caplog, monkeypatch):
    caplog.set_level(logging.INFO, logs.LOGGER)
    built = []
    monkeypatch.setattr(request_log, "sentence", built.append)
    monkeypatch.setattr(request_log, "write_sentence", built.append)
    async with simulated(network, consistency={"wait_timeout_ms": 200}) as sidecar:
        await (await sidecar.connect(1)).ask(CREATE)
        await sidecar.connect(2, first=METADATA)
        assert sidecar.reads(1)
        assert built == []
