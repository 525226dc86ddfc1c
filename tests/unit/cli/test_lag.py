"""`tidegate lag` with a fake cluster."""

import asyncio
import json
import signal
import sys
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from tests.support.address import Address
from tests.support.fake_broker import FakeCluster, FakeRequest
from tests.support.remedies import CHECK_ADDRESS
from tests.support.waiting import PATIENCE_S, end_at_first_pause
from tidegate.cli.group import tidegate
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.sidecar.core.cluster.probes.record_timer import ONCE

SCRIPT = Path(sys.executable).with_name("tidegate")
SECRET = "a secret nobody should see"

pytestmark = pytest.mark.usefixtures("patient")

PACE = "tidegate.sidecar.net.brokers.commands.cluster_client.ONCE"


@pytest.fixture
async def cluster(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[FakeCluster]:
    """The log stands still unless a test moves it, so `lag` does not wait for a record."""
    monkeypatch.setattr(PACE, ONCE._replace(still_ms=0))
    async with FakeCluster(2) as cluster:
        yield cluster


async def lag(*arguments: str | Path) -> Result:
    """Runs the command in a thread, while the event loop serves the fake cluster."""
    words = ["lag", *map(str, arguments)]
    return await asyncio.to_thread(CliRunner().invoke, tidegate, words, prog_name="tidegate")


def bootstrap(cluster: FakeCluster) -> str:
    return ",".join(str(broker.address) for broker in cluster.brokers.values())


def keep_moving(cluster, seen_by=None):
    """Lets every probe of broker 1 find a new record."""
    handlers = cluster.brokers[1].handlers
    respond = handlers[ApiKey.API_VERSIONS]
    handlers[ApiKey.API_VERSIONS] = lambda request: cluster.commit(seen_by=seen_by) and respond(request)


@pytest.mark.parametrize(
    ("refuses_quorum", "position", "expected"),
    [
        (False, "moves", ["can give you the full guarantee"]),
        (True, "moves", ["only a part of the guarantee", "lacks Describe on the cluster; grant it"]),
        (False, None, ["no usable metadata offsets", "only Apache Kafka in KRaft mode"]),
        (False, 10**9, ["no usable metadata offsets", "above the head"]),
        pytest.param(True, 7, ["no usable metadata offsets", "has ever moved"], marks=pytest.mark.slow),
    ],
)
async def test_verdict(cluster, refuses_quorum, position, expected):
    cluster.refuses_quorum = refuses_quorum
    if position == "moves":
        keep_moving(cluster)
    else:
        for broker in cluster.brokers.values():
            broker.position = position
    result = await lag("--bootstrap", bootstrap(cluster))
    verdict = result.stdout.partition("\n\nVerdict: ")[2].splitlines()
    assert result.exit_code == 0
    assert len(verdict) == len(expected), verdict
    assert all(words in line for words, line in zip(expected, verdict, strict=True)), verdict


@pytest.mark.parametrize("command", ["lag", "wait"])
async def test_no_connection_to_a_host_that_is_not_allowed(cluster, tmp_path, monkeypatch, command):
    end_at_first_pause(monkeypatch)
    first, second = cluster.brokers.values()
    cluster.listed = {1: first.address, 2: Address("localhost", second.address.port)}
    (file := tmp_path / "login.yaml").write_text("cluster: {allowed_hosts: ['*.example'], security: {}}")
    words = [command, "--bootstrap", str(first.address), "--command-config", str(file), "--json"]
    result = await asyncio.to_thread(CliRunner().invoke, tidegate, words)
    assert "localhost is not an allowed host" in result.stdout
    assert second.accepted == 0


def title(offset: int) -> str:
    return f"the latest committed offset of the metadata log is {offset} (leader epoch 1)"


async def test_table(cluster, monkeypatch):
    monkeypatch.setattr("tidegate.cli.lag.DEFAULT_WAIT_MS", 0)
    cluster.commit(seen_by=(1,))
    first, second = (str(broker.address) for broker in cluster.brokers.values())
    result = await lag("--bootstrap", bootstrap(cluster))
    assert (result.exit_code, result.stderr) == (0, "")
    assert [line.split() for line in result.stdout.partition("\n\n")[0].splitlines()] == [
        title(101).split(),
        ["broker", "address", "metadata", "offset", "records", "behind"],
        ["1", first, "101", "0"],
        ["2", second, "100", "1"],
    ]


async def test_table_has_the_delay_behind_the_fastest_broker(cluster, monkeypatch):
    monkeypatch.setattr(PACE, ONCE._replace(still_ms=1000 * PATIENCE_S))
    monkeypatch.setattr("tidegate.sidecar.core.cluster.probes.record_timing.DELAY_MS_MAX", 100)
    monkeypatch.setattr("tidegate.cli.lag.DEFAULT_WAIT_MS", 100)
    keep_moving(cluster, seen_by=(1,))
    result = await lag("--bootstrap", bootstrap(cluster))
    _, heading, first, second = result.stdout.partition("\n\n")[0].splitlines()
    assert (heading.split()[-1], first.split()[-2:], second.split()[-3:]) == ("delay", ["0", "ms"], [">", "0.1", "s"])


async def test_table_has_reasons_for_unknown_values(cluster: FakeCluster) -> None:
    keep_moving(cluster)
    cluster.refuses_quorum = True
    await cluster.brokers[2].stop()
    result = await lag("--bootstrap", bootstrap(cluster))
    heading, _, first, second = result.stdout.partition("\n\n")[0].splitlines()
    assert "metadata log is unknown: DescribeQuorum was refused with CLUSTER_AUTHORIZATION_FAILED" in heading
    assert (int(first.split()[-2]) > 100, first.split()[-1]) == (True, "-")
    assert " ".join(second.split()).endswith(f"- - cannot connect: Connection refused; {CHECK_ADDRESS}")
    assert (result.exit_code, result.stderr) == (0, "")


async def test_json_output(cluster: FakeCluster) -> None:
    cluster.commit(seen_by=(1,))
    result = await lag("--bootstrap", bootstrap(cluster), "--json")
    assert (result.exit_code, result.stderr) == (0, "")
    assert result.stdout == (
        '{"head": {"offset": 101, "leader_epoch": 1}, "brokers": ['
        '{"node_id": 1, "offset": 101, "lag_records": 0}, {"node_id": 2, "offset": 100, "lag_records": 1}]}\n'
    )


async def test_json_has_a_reason_for_every_null(cluster: FakeCluster) -> None:
    cluster.refuses_quorum = True
    await cluster.brokers[2].stop()
    result = await lag("--bootstrap", bootstrap(cluster), "--json")
    assert result.exit_code == 0
    found = json.loads(result.stdout)
    assert "CLUSTER_AUTHORIZATION_FAILED" in found.pop("reason")
    assert found == {
        "head": None,
        "brokers": [
            {"node_id": 1, "offset": 100, "lag_records": None},
            {
                "node_id": 2,
                "offset": None,
                "lag_records": None,
                "reason": f"cannot connect: Connection refused; {CHECK_ADDRESS}",
            },
        ],
    }


async def test_unreachable_cluster_exits_3(cluster: FakeCluster) -> None:
    for broker in cluster.brokers.values():
        await broker.stop()
    servers = bootstrap(cluster)
    result = await lag("--bootstrap", servers)
    assert (result.exit_code, result.stdout) == (3, "")
    assert result.stderr.splitlines() == [
        f"tidegate lag: {server}: cannot connect: Connection refused; {CHECK_ADDRESS}" for server in servers.split(",")
    ]
    result = await lag("--bootstrap", servers, "--json")
    assert result.exit_code == 3
    assert json.loads(result.stdout) == {"head": None, "reason": "no broker responds", "brokers": []}


async def test_unreachable_brokers_exit_3(cluster: FakeCluster) -> None:
    cluster.listed = {7: Address("nobody.invalid", 9092)}
    result = await lag("--bootstrap", bootstrap(cluster), "--json")
    assert result.exit_code == 3
    assert json.loads(result.stdout)["brokers"][0]["node_id"] == 7
    assert result.stderr == "tidegate lag: no broker responds at its advertised address\n"


async def test_control_characters_in_host_names_are_escaped(cluster: FakeCluster) -> None:
    cluster.listed = {7: Address("\x1b[2J", 9092)}
    result = await lag("--bootstrap", bootstrap(cluster))
    assert "\x1b" not in result.stdout
    assert "\\x1b[2J:9092" in result.stdout


async def test_wrong_password_is_not_printed(cluster: FakeCluster, tmp_path: Path) -> None:
    def refuse(request: FakeRequest) -> dict[str, object]:
        assert request.body == {"auth_bytes": b"\0alice\0" + SECRET.encode()}
        return {
            "error_code": ErrorCode.SASL_AUTHENTICATION_FAILED,
            "error_message": "Invalid username or password",
            "auth_bytes": b"",
        }

    for broker in cluster.brokers.values():
        broker.handlers[ApiKey.SASL_HANDSHAKE] = lambda request: {"error_code": 0, "mechanisms": ["PLAIN"]}
        broker.handlers[ApiKey.SASL_AUTHENTICATE] = refuse
    result = await lag("--bootstrap", str(cluster.brokers[1].address), "--command-config", login_file(tmp_path))
    assert (result.exit_code, result.stdout) == (3, "")
    assert result.stderr == (
        f"tidegate lag: {cluster.brokers[1].address}: "
        "SASL PLAIN login as 'alice' failed: Invalid username or password\n"
    )


def login_file(folder: Path) -> Path:
    (folder / "password").write_text(SECRET)
    file = folder / "command.yaml"
    sasl = f"mechanism: PLAIN, username: alice, password_file: {folder}/password"
    file.write_text(f"protocol: SASL_PLAINTEXT\nsasl: {{{sasl}}}\n")
    return file


async def test_invalid_command_config_exits_2(tmp_path: Path) -> None:
    file = tmp_path / "command.yaml"
    file.write_text("protocol: SASL_PLAINTEXT\nsasl: {username: alice}\n")
    result = await lag("--bootstrap", "127.0.0.1:9092", "--command-config", file)
    assert (result.exit_code, result.stdout) == (2, "")
    assert result.stderr == f"{file}:2: sasl.mechanism: required with protocol SASL_PLAINTEXT\n"


async def test_missing_password_file_exits_2(tmp_path: Path) -> None:
    file = login_file(tmp_path)
    (tmp_path / "password").unlink()
    result = await lag("--bootstrap", "127.0.0.1:9092", "--command-config", file)
    assert (result.exit_code, result.stdout) == (2, "")
    assert result.stderr == f"{tmp_path}/password: cannot be read: No such file or directory\n"


@pytest.mark.parametrize(
    ("arguments", "reason"),
    [
        ((), "Missing option '--bootstrap'"),
        (("--bootstrap", "9092"), "must be HOST:PORT"),
        (("--bootstrap", ","), "must have at least one entry"),
        (("--bootstrap", "a:1," * 101 + "b:2"), "must have at most 100 entries"),
    ],
)
async def test_invalid_usage_exits_2(arguments: tuple[str, ...], reason: str) -> None:
    result = await lag(*arguments)
    assert (result.exit_code, result.stdout) == (2, "")
    assert reason in result.stderr


async def watching(cluster: FakeCluster, *options: str) -> asyncio.subprocess.Process:
    return await asyncio.create_subprocess_exec(
        SCRIPT,
        *("lag", "--watch", "--bootstrap", str(cluster.brokers[1].address), *options),
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.PIPE,
        # Whoever runs the tests in the background may ignore the signal, and children inherit that.
        preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),
    )


@pytest.mark.ci
async def test_watch_refreshes_until_interrupted(cluster: FakeCluster) -> None:
    process = await watching(cluster)
    assert process.stdout is not None
    assert process.stderr is not None
    async with asyncio.timeout(60):
        assert await page(process.stdout) == [title(100), "0", "0"]
        cluster.commit(seen_by=(1,))
        while (shown := await page(process.stdout))[0] == title(100):
            pass
        assert shown == [title(101), "0", "1"]
        for broker in cluster.brokers.values():
            await broker.stop()
        while (line := await process.stdout.readline()) != b"cluster not reachable\n":
            assert line
        process.send_signal(signal.SIGINT)
        assert await process.wait() == 0
        assert await process.stderr.read() == b""


@pytest.mark.ci
async def test_watch_prints_a_json_object_a_line(cluster: FakeCluster) -> None:
    process = await watching(cluster, "--json")
    assert process.stdout is not None
    async with asyncio.timeout(60):
        first = json.loads(await process.stdout.readline())
        assert [broker["lag_records"] for broker in first["brokers"]] == [0, 0]
        for broker in cluster.brokers.values():
            await broker.stop()
        while json.loads(await process.stdout.readline())["head"]:
            pass
        process.send_signal(signal.SIGINT)
        assert await process.wait() == 0


async def page(stdout: asyncio.StreamReader) -> list[str]:
    """Returns the title of the next page, and the lag of each broker."""
    heading, _, *rows = [(await stdout.readline()).decode().strip() for _ in range(4)]
    return [heading, *(row.split()[-1] for row in rows)]


async def test_watch_exits_without_a_cluster(cluster: FakeCluster) -> None:
    for broker in cluster.brokers.values():
        await broker.stop()
    assert (await lag("--bootstrap", bootstrap(cluster), "--watch")).exit_code == 3


@pytest.mark.parametrize(
    "refuses_quorum", [pytest.param(False, marks=pytest.mark.ci), pytest.param(True, marks=pytest.mark.slow)]
)
async def test_lag_beyond_default_wait(cluster, refuses_quorum):
    cluster.refuses_quorum = refuses_quorum
    keep_moving(cluster, seen_by=(1,))
    result = await lag("--bootstrap", bootstrap(cluster))
    assert "clients can use the change" not in result.stdout
    assert "an acknowledged change may be missing at broker 2." in result.stdout
    assert "More than 3 s behind: broker 2." in result.stdout
    assert result.exit_code == 0


@pytest.mark.slow
async def test_watch_names_overdue_broker(cluster):
    cluster.commit(seen_by=(1,))
    words = "lag", "--bootstrap", bootstrap(cluster), "--watch"
    process = await asyncio.create_subprocess_exec(SCRIPT, *words, stdout=asyncio.subprocess.PIPE)
    try:
        shown = await asyncio.wait_for(process.stdout.readuntil(b"More than 3 s behind: broker 2."), PATIENCE_S)
        assert shown.count(b"records behind") == 4
    finally:
        process.kill()
        await process.communicate()


async def test_fenced_broker_is_listed(cluster):
    cluster.fenced = {2}
    cluster.commit(seen_by=(1,))
    table, _, verdict = (await lag("--bootstrap", bootstrap(cluster))).stdout.partition("\n\n")
    assert table.splitlines()[-1].split() == ["2", str(cluster.brokers[2].address), "100", "1", "fenced"]
    assert "Fenced, but responding: broker 2." in verdict


async def test_fenced_bootstrap_server(cluster):
    outdated = cluster.description()
    cluster.brokers[2].handlers[ApiKey.DESCRIBE_CLUSTER] = lambda request: outdated
    cluster.fenced = {2}
    cluster.commit(seen_by=(1,))
    found = json.loads((await lag("--bootstrap", cluster.brokers[2].address, "--json")).stdout)
    assert found["brokers"] == [{"node_id": 1, "offset": 101, "lag_records": 0}]
    assert found["fenced_brokers"] == [{"node_id": 2, "offset": 100, "lag_records": 1}]


@pytest.mark.parametrize("reason", ["cannot connect", "another cluster", "not an allowed host"])
async def test_stopped_fenced_broker(cluster, reason, tmp_path):
    cluster.fenced = {2}
    (file := tmp_path / "login.yaml").write_text("cluster: {allowed_hosts: ['*.example'], security: {}}")
    async with FakeCluster(1, cluster_id="other") as other:
        await cluster.brokers[2].stop()
        if reason != "cannot connect":
            host = "127.0.0.1" if reason == "another cluster" else "localhost"
            cluster.listed = {1: cluster.brokers[1].address, 2: Address(host, other.brokers[1].address.port)}
        result = await lag("--bootstrap", cluster.brokers[1].address, "--command-config", file)
    assert reason in " ".join(result.stdout.split()).partition("- - fenced")[2]
    assert "can give you the full guarantee" in result.stdout
