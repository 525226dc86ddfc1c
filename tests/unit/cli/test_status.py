"""`tidegate status` with a fake admin listener."""

import asyncio
import json
import re
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner, Result

from tests.support.fake_broker import FakeCluster
from tests.support.kafka.ports import free_ports
from tests.support.sidecar_app import running, settings
from tests.support.waiting import until
from tests.unit.cli.fake_admin import BROKER, RESPONSES, http_server
from tidegate.cli import status as command
from tidegate.cli.group import tidegate
from tidegate.sidecar.core.sessions.bounds import WaitReason
from tidegate.sidecar.net.admin import page as status_page


def run(*arguments: str) -> Result:
    return CliRunner().invoke(tidegate, ("status", *arguments), prog_name="tidegate")


@pytest.mark.parametrize("address", ["{}", "http://{}"])
def test_json_output(address: str) -> None:
    with http_server(RESPONSES) as admin:
        result = run("--admin", address.format(admin), "--json")
    assert (result.exit_code, result.stderr) == (0, "")
    assert result.stdout.count("\n") == 1
    assert json.loads(result.stdout) == {
        part: RESPONSES[f"/{part}"] for part in ("brokers", "head", "sessions", "held", "recent")
    } | {"level": "session", "write_barrier": "auto"}


@pytest.mark.parametrize("missing", ["/recent", "/summary"])
@pytest.mark.parametrize("options", ["", "--json", "--require-guarantee full", "--json --require-guarantee full"])
def test_a_server_without_one_of_the_reports_is_refused(missing, options):
    reports = {path: body for path, body in RESPONSES.items() if path != missing}
    with http_server(reports | {"/readyz": {"ready": True, "reasons": [], "guarantee": "none"}}) as admin:
        result = run("--admin", admin, *options.split())
    assert (result.exit_code, result.stdout) == (3, "")
    (line,) = result.stderr.splitlines()
    assert line.startswith(f"tidegate status: {admin} has no report {missing}: ")


def test_page_of_a_sidecar() -> None:
    with http_server(RESPONSES) as admin:
        result = run("--admin", admin)
    assert (result.exit_code, result.stderr) == (0, "")
    shown = result.stdout
    assert shown.startswith("Protected.\nNo broker is [red]late.\nHeld nothing.\nA warning.\n\n")
    assert "not ready, guarantee full: draining" in shown
    assert "Latest committed metadata offset: 41 (leader epoch 3, checked 120 ms ago)\n" in shown
    assert "Sessions (groups of clients that see each other's writes): 1\n" in shown
    (row,) = [line.split() for line in shown.splitlines() if "127.0.0.1:9092" in line]
    assert row == ["1", "127.0.0.1:9092", "19101", "up", "41", "0", "0", "-"]
    assert "- Metadata v13 of client [red]app; answered by 2\n" in shown
    assert "Requests waiting in the sidecar: none" in shown


def test_the_table_has_the_delays_and_the_verdicts():
    found = ((1, 0, "on_time"), (2, None, None), (3, 497, "late"), (4, None, "late"), (5, 3, "behind"))
    brokers = [{**BROKER, "node_id": node_id, "delay_ms": ms, "verdict": verdict} for node_id, ms, verdict in found]
    held = {"client_id": "[red]app", "api": "CreateTopics", "waits_for": 42, "brokers": [2, 3]}
    with http_server({**RESPONSES, "/brokers": brokers, "/held": [held]}) as admin:
        shown = run("--admin", admin).stdout
    rows = [" ".join(line.split()[3:]) for line in shown.splitlines() if "127.0.0.1:9092" in line]
    assert rows == ["up 41 0 0 0 ms", "up 41 0 0 -", "late 41 0 0 497 ms", "late 41 0 0 > 3 s", "behind 41 0 0 3 ms"]
    assert "[red]app CreateTopics - 42 2, 3" in " ".join(shown.split())


@pytest.mark.parametrize(
    ("options", "waits"), [((), True), (("--json",), True), (("--require-guarantee=full",), False)]
)
def test_waits_for_the_measurement_unless_a_guarantee_is_required(options, waits):
    pending = [{"pending": True}] * 3

    class Responses(dict):
        def get(self, path, default=None):
            return pending.pop() if path == "/summary" and pending else super().get(path, default)

    with http_server(Responses(RESPONSES)) as admin:
        run("--admin", admin, *options)
    assert (not pending) == waits


def test_a_group_shows_its_longest_wait_and_has_no_refused_write():
    waits = [{"api": "Metadata", "decision": "hold", "waited_ms": ms, "text": f"{ms} ms"} for ms in (44, 1536, 3)]
    writes = [{"api": "CreateTopics", "changed_nothing": each, "text": f"refused: {each}"} for each in (True, False)]
    with http_server({**RESPONSES, "/recent": waits + writes}) as admin:
        lines = [line.strip() for line in run("--admin", admin).stdout.splitlines()[-3:]]
    assert lines == ["- 1536 ms; at least 2 similar requests", "- refused: True", "- refused: False"]


@pytest.mark.ci
@pytest.mark.parametrize(("level", "barrier"), [("eventual", "none"), ("session", "auto"), ("linearizable", "auto")])
async def test_settings_are_shown_and_do_not_change_the_guarantee(level, barrier):
    async with FakeCluster(2) as cluster:
        config = settings(cluster.brokers[1].address, consistency={"level": level})
        async with running(config) as sidecar:
            await sidecar.ready()
            result = await asyncio.to_thread(run, "--admin", str(config.admin.bind), "--require-guarantee", "full")
    assert result.exit_code == 0
    assert f"The consistency level is {level}, and the write barrier is {barrier}.\n" in result.stdout
    assert result.stdout.startswith("Metadata reads are not protected") == (level == "eventual")
    assert ("guarantee full" in result.stdout) == (level != "eventual")


def test_avoided_brokers_come_first():
    states = (1, 0.8, False), (2, None, True), (3, 203.4, True), (4, None, False)
    brokers = [{**BROKER, "node_id": node_id, "response_ms": ms, "avoided": avoided} for node_id, ms, avoided in states]
    with http_server({**RESPONSES, "/brokers": brokers}) as admin:
        shown = run("--admin", admin).stdout
    avoided = "203.4 ms at broker 3 (reads avoid it), unknown at broker 2 (reads avoid it)"
    assert f"Response time: {avoided}, 0.8 ms at broker 1\n" in shown


def test_waits_while_all_brokers_hang():
    hanging = [[{**BROKER, "avoided": False, "response_ms": 500, "probe_age_ms": 9000}]] * 3

    class Responses(dict):
        def get(self, path, default=None):
            return hanging.pop() if path == "/brokers" and hanging else super().get(path, default)

    with http_server(Responses(RESPONSES | {"/brokers": [{**BROKER, "state": "down"}]})) as admin:
        shown = run("--admin", admin, "--json").stdout
    assert '"state": "down"' in shown


def test_response_times_are_limited():
    brokers = [{**BROKER, "node_id": number, "response_ms": number} for number in range(command.ROWS_MAX + 2)]
    with http_server({**RESPONSES, "/brokers": brokers}) as admin:
        shown = run("--admin", admin).stdout
    assert "2 ms at broker 2 and 2 more" in " ".join(shown.split())


def test_the_slow_response_of_an_avoided_broker_is_shown():
    brokers = [{**BROKER, "avoided": True, "response_ms": 2.3, "slow_response_ms": 48.0}]
    with http_server({**RESPONSES, "/brokers": brokers}) as admin:
        assert "2.3 ms at broker 1 (reads avoid it after 48.0 ms)" in run("--admin", admin).stdout


def test_brokers_fit_into_80_columns(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tidegate.cli.pages.PIPE_WIDTH", 80)
    broker = {
        **BROKER,
        "node_id": 1001,
        "address": "kafka-1.example:9092",
        "visible_offset": 1_234_567,
        "lag_ms": 12_345,
        "delay_ms": 11_595,
    }
    with http_server({**RESPONSES, "/brokers": [broker]}) as admin:
        lines = run("--admin", admin).stdout.splitlines()
    assert "1001  kafka-1.example:9092    19101  up      1234567        0  12345  11595 ms" in lines


def test_numbers_stay_whole_in_a_narrow_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tidegate.cli.pages.PIPE_WIDTH", 60)
    with http_server({**RESPONSES, "/brokers": [{**BROKER, "visible_offset": 1_234_567}]}) as admin:
        assert "1234567" in run("--admin", admin).stdout


def test_long_tables_are_truncated() -> None:
    held = {"session": "s", "api": "Metadata", "waits_for": None, "why": "own write", "held_ms": 1, "deadline_ms": 2}
    with http_server({**RESPONSES, "/held": [held] * (command.ROWS_MAX + 5)}) as admin:
        result = run("--admin", admin)
    assert result.stdout.count("Metadata  own write") == command.ROWS_MAX
    assert "and 5 more" in result.stdout


@pytest.mark.parametrize("why", [reason.value for reason in WaitReason])
def test_wait_reason_is_explained_as_on_the_page(why):
    with http_server({**RESPONSES, "/held": [{"why": why}]}) as admin:
        (meaning,) = re.findall(f"^{why}: (.+)$", run("--admin", admin).stdout, re.MULTILINE)
    assert f'["{why}", "{meaning}"]' in status_page.load([]).body.decode()


@pytest.mark.parametrize("names", [["orders"], ["orders", "billing"]])
def test_session_is_named_if_there_are_several(names):
    reports = {"/sessions": [{"session": name} for name in names], "/held": [{"session": "orders"}]}
    with http_server(RESPONSES | reports) as admin:
        assert ("orders" in run("--admin", admin).stdout) == (len(names) > 1)


def test_a_decision_is_one_line_in_a_pipe() -> None:
    text = "Metadata v13 of client app waited 41 ms for offset 1 234; " + "brokers 1 at 1 234, " * 10
    with http_server({**RESPONSES, "/recent": [{"text": text}]}) as admin:
        assert f"- {text}" in run("--admin", admin).stdout


def test_unknown_head() -> None:
    head = {"offset": None, "leader_epoch": None, "age_ms": None, "source": "broker_max"}
    with http_server({**RESPONSES, "/head": head, "/brokers": []}) as admin:
        result = run("--admin", admin)
    assert "committed metadata offset: unknown, because DescribeQuorum is not available\n" in result.stdout
    assert "Brokers: none known yet" in result.stdout


@pytest.mark.parametrize(("options", "each"), [((), "guarantee full"), (("--json",), '{"brokers": ')])
def test_watch_refreshes_until_interrupted(
    options: tuple[str, ...], each: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    rounds = iter(range(2))

    def sleep(seconds: float) -> None:
        assert seconds == command.INTERVAL_S
        if next(rounds, None) is None:
            raise KeyboardInterrupt

    monkeypatch.setattr("tidegate.cli.status.time.sleep", sleep)
    with http_server(RESPONSES) as admin:
        result = run("--admin", admin, "--watch", *options)
    assert result.exit_code == 0
    assert result.stdout.count(each) == 3


@pytest.mark.parametrize("option", [(), ("--json",), ("--watch",)])
def test_unreachable_sidecar_exits_3(option: tuple[str, ...]) -> None:
    (port,) = free_ports(1)
    result = run("--admin", f"127.0.0.1:{port}", *option)
    assert (result.exit_code, result.stdout) == (3, "")
    assert result.stderr == (
        f"tidegate status: no sidecar responds at 127.0.0.1:{port}: Connection refused. "
        "Start one with `tidegate run`, or pass the address of its admin listener\n"
    )


@pytest.mark.parametrize("brokers", [b"<html>", b"{}", {"error": "no such path"}, b"", b"[" * 100_000])
def test_foreign_http_server_exits_3(brokers: Any) -> None:
    with http_server({**RESPONSES, "/brokers": brokers}) as admin:
        result = run("--admin", admin, "--json")
    assert (result.exit_code, result.stdout) == (3, "")
    assert f"{admin} is not the admin listener of a sidecar" in result.stderr


@pytest.mark.row("5.9")
def test_token_file(tmp_path: Path) -> None:
    file = tmp_path / "token"
    file.write_text("secret words\n")
    with http_server(RESPONSES, token="secret words") as admin:
        assert run("--admin", admin, "--json", "--token-file", str(file)).exit_code == 0
        without = run("--admin", admin)
        file.write_text("wrong words")
        wrong = run("--admin", admin, "--json", "--token-file", str(file))
    assert (without.exit_code, wrong.exit_code) == (3, 3)
    words = "pass the one in its admin.token_file\n"
    assert without.stderr == f"tidegate status: the sidecar at {admin} requires an admin token: {words}"
    assert wrong.stderr == f"tidegate status: the sidecar at {admin} rejected the admin token: {words}"
    missing = run("--token-file", str(tmp_path / "none"))
    assert (missing.exit_code, "cannot be read" in missing.stderr) == (2, True)


@pytest.mark.parametrize("arguments", [("--admin", "nowhere"), ("--admin", "https://a:1")])
def test_invalid_usage(arguments: tuple[str, ...]) -> None:
    result = run(*arguments)
    assert (result.exit_code, result.stdout) == (2, "")
    assert "Error: " in result.stderr


def test_reads_that_are_alike_are_one_line() -> None:
    first, second = ({"api": "Metadata", "requires": offset, "text": f"read of {offset}"} for offset in (7, 8))
    sent = [{**first, "decision": decision} for decision in ("forward", "route")]
    with http_server({**RESPONSES, "/recent": [sent[0], {**second, "decision": "route"}, *sent]}) as admin:
        output = run("--admin", admin).output
    assert [line.strip() for line in output.splitlines()[-2:]] == [
        "- read of 7; at least 2 similar requests",
        "- read of 8",
    ]


def test_given_up_and_fenced_come_first():
    brokers = [{**BROKER, "node_id": node_id} for node_id in range(30)]
    brokers[27]["given_up"] = True
    brokers[28]["state"] = "fenced"
    brokers[29] |= {"state": "fenced", "visible_offset": None, "lag_records": None}
    with http_server({**RESPONSES, "/brokers": brokers}) as admin:
        lines = run("--admin", admin).stdout.splitlines()
    rows = [" ".join(line.split()[3:-1]) for line in lines if "127.0.0.1:9092" in line]
    assert rows[:3] == ["given up 41 0 0", "fenced 41 0 0", "fenced - - -"]


def test_relative_lag_is_marked():
    with http_server({**RESPONSES, "/brokers": [{**BROKER, "lag_relative": True}]}) as admin:
        assert "relative to the most advanced broker" in run("--admin", admin).stdout


@pytest.mark.slow
async def test_lag_that_was_just_found_is_named():
    async with FakeCluster(2) as cluster, running(settings(cluster.brokers[1].address)) as sidecar:
        await sidecar.ready()
        for _ in range(32):
            cluster.commit(seen_by=(1,))
        known = sidecar.app.driver.core.cluster
        await until(lambda: known.lag(known.view.brokers[2]).records == 32)
        result = await asyncio.to_thread(run, "--admin", str(sidecar.app.config.admin.bind))
    assert re.match(r".*\nBroker 2 is at least [\d.]+ m?s behind the metadata log\.", result.stdout)
