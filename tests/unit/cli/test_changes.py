"""`tidegate changes` with fake controllers and brokers."""

import asyncio
import json
import re
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner, Result

from tests.support.certificates import Authority
from tests.support.fake_broker import FakeBroker, FakeCluster, FakeRequest
from tests.support.fake_controllers import FakeControllers
from tests.support.fake_login import FakeSasl
from tests.support.kafka.ports import free_ports
from tests.support.remedies import CHECK_ADDRESS
from tests.unit.cli.commands import LEVEL, running
from tidegate.backend.cluster import Backend
from tidegate.backend.cluster_settings import embedded
from tidegate.cli.group import tidegate
from tidegate.codec.api_keys import ApiKey
from tidegate.config.sidecar import Ssl
from tidegate.config.tls import server_context

pytestmark = pytest.mark.usefixtures("patient")

SECRET = "a secret nobody should see"


async def changes(*arguments: str | Path) -> Result:
    """Runs the command in a thread, while the event loop serves the fake controllers."""
    words = ["changes", *map(str, arguments)]
    return await asyncio.to_thread(CliRunner().invoke, tidegate, words, prog_name="tidegate")


def reach_when_asked(broker: FakeBroker, position: int, request_count: int) -> None:
    """The broker reports the position from that many requests on."""
    respond = broker.handlers[ApiKey.API_VERSIONS]

    def later(request: FakeRequest) -> Any:
        if len(broker.asked_for(ApiKey.API_VERSIONS)) >= request_count:
            broker.position = position
        return respond(request)

    broker.position = position - 1
    broker.handlers[ApiKey.API_VERSIONS] = later


@pytest.mark.ci
async def test_text_output_until_interrupted() -> None:
    async with FakeControllers() as controllers:
        controllers.append(LEVEL)
        async with running(controllers, "--since", "0") as output:
            line = await output.readline()
            assert line == b"0  2001-09-09T01:46:40.000Z  feature group.version set to level 1\n"


@pytest.mark.ci
async def test_json_output_with_tls_and_sasl(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    own = authority.sign("controller")
    tls = server_context(Ssl(cert_file=own.cert_file, key_file=own.key_file), "none")
    (tmp_path / "password").write_text(SECRET)
    file = tmp_path / "command.yaml"
    sasl = f"mechanism: PLAIN, username: alice, password_file: {tmp_path}/password"
    file.write_text(f"protocol: SASL_SSL\nssl: {{ca_file: {authority.ca_file}}}\nsasl: {{{sasl}}}\n")
    async with FakeControllers(tls=tls, sasl=FakeSasl(passwords={"alice": SECRET})) as controllers:
        controllers.append(LEVEL)
        async with running(controllers, "--since", "0", "--json", "--command-config", file) as output:
            assert json.loads(await output.readline()) == {
                "offset": 0,
                "time": "2001-09-09T01:46:40.000Z",
                "change": "feature group.version set to level 1",
                "record": "FeatureLevelRecord",
                "feature": "group.version",
                "level": 1,
            }


@pytest.mark.parametrize("as_json", [False, True])
@pytest.mark.ci
async def test_new_changes_say_when_brokers_had_them(as_json: bool) -> None:
    async with FakeControllers() as controllers, FakeCluster(2) as cluster:
        late = cluster.brokers[2]
        reach_when_asked(late, position=1, request_count=5)
        controllers.append(LEVEL)
        options = ["--since", "0", "--bootstrap", str(cluster.brokers[1].address), *(["--json"] if as_json else [])]
        async with running(controllers, *options) as output:
            assert b"group.version" in await output.readline()
            controllers.append(LEVEL)
            assert b"group.version" in await output.readline()
            line = (await output.readline()).decode()
        assert len(late.asked_for(ApiKey.API_VERSIONS)) >= 5
    if as_json:
        found = json.loads(line)
        assert (found["offset"], [broker["node_id"] for broker in found["brokers"]]) == (1, [1, 2])
        assert all(broker["after_ms"] > 0 for broker in found["brokers"])
    else:
        assert re.fullmatch(r"1  on broker 1 after \d+ ms, 2 after \d+ ms\n", line)


async def test_brokers_of_another_cluster_exit_2() -> None:
    async with FakeControllers() as controllers, FakeCluster(cluster_id="other") as cluster:
        controller, broker = controllers.nodes[1].address, cluster.brokers[1].address
        result = await changes("--controllers", str(controller), "--bootstrap", str(broker))
    assert (result.exit_code, result.stdout) == (2, "")
    assert result.stderr == (
        "tidegate changes: --controllers and --bootstrap name different clusters: "
        f"controller {controller} does not belong to the cluster of the brokers, other\n"
    )


async def test_unreachable_brokers_exit_3() -> None:
    async with FakeControllers() as controllers:
        async with FakeCluster() as cluster:
            broker = cluster.brokers[1].address
        result = await changes("--controllers", str(controllers.nodes[1].address), "--bootstrap", str(broker))
    assert (result.exit_code, result.stdout) == (3, "")
    assert result.stderr == f"tidegate changes: {broker}: cannot connect: Connection refused; {CHECK_ADDRESS}\n"


async def test_unreachable_controllers_exit_3() -> None:
    async with FakeControllers() as controllers:
        address = controllers.nodes[1].address
    result = await changes("--controllers", str(address))
    assert (result.exit_code, result.stdout) == (3, "")
    assert result.stderr == f"tidegate changes: {address}: cannot connect: Connection refused; {CHECK_ADDRESS}\n"


@pytest.mark.parametrize(
    ("arguments", "reason"),
    [
        ((), "Missing option '--controllers'"),
        (("--controllers", "9093"), "must be HOST:PORT"),
        (("--controllers", "a:1", "--since", "-1"), "-1 is not in the range x>=0"),
        (("--controllers", "a:1", "--command-config", "/nowhere.yaml"), "/nowhere.yaml: cannot be read"),
    ],
)
async def test_invalid_usage_exits_2(arguments: tuple[str, ...], reason: str) -> None:
    result = await changes(*arguments)
    assert (result.exit_code, result.stdout) == (2, "")
    assert reason in result.stderr


async def test_backend_in_one_process():
    (port,) = free_ports(1)
    async with Backend(replace(embedded(), controllers={3001: ("127.0.0.1", port)})):
        result = await changes("--controllers", f"127.0.0.1:{port}")
    assert result.exit_code == 3
    assert "at least two processes (the key `local`)" in result.stderr
    assert "ClusterAction" not in result.stderr
