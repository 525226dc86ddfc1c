"""The examples of docs/python.md on real Kafka, one broker of which is late."""

import subprocess
import sys
from pathlib import Path
from typing import Any, Final

import pytest

from tests.support import change_then_use
from tests.support.kafka import KafkaCluster
from tests.support.recipes import ROOT, blocks, run_in_shell
from tests.support.sidecar import SidecarProcess
from tidegate.sidecar_admin import SidecarAdmin

pytestmark = pytest.mark.kafka

PAGE: Final = ROOT / "docs/python.md"
LAG_MS: Final = 600
JAVA: Final = """
import java.net.URI;
import java.net.http.*;

public class Take {
    public static void main(String[] args) throws Exception {
        String token = args[0];
        %s
    }
}
"""
GO: Final = """
package main

import (
	"log"
	"net/http"
	"os"
	"strings"
)

func main() {
	token := os.Args[1]
	%s
}
"""


def test_python_clients_produce_and_consume_at_once(kafka: KafkaCluster, topic_name: str) -> None:
    direct = change_then_use.Access(kafka.sasl_brokers, kafka.lagging_broker)
    change_then_use.prepare(direct, change_then_use.grant_then_produce_and_consume, [topic_name], kafka.wait_caught_up)
    kafka.lag(LAG_MS)
    first, text, second = blocks("python", PAGE, "Factory")
    names = {'"orders"': f'"{topic_name}"', '"admin': '"alice', '"billing': '"bob', "User:billing": "User:bob"}
    for name, here in names.items():
        first, second = first.replace(name, here), second.replace(name, here)
    shown: list[Any] = []
    variables: dict[str, Any] = {"print": shown.append}
    exec(first.replace("kafka:9092", kafka.sasl_bootstrap) + text, variables)  # noqa: S102 - the page is ours
    program = f"text = {variables['text']!r}\n{second.replace('kafka:9092', kafka.bootstrap)}"
    other = subprocess.run([sys.executable, "-c", program], stdout=subprocess.PIPE, text=True, check=True)
    assert (shown, other.stdout) == ([b"first"], "b'second'\n")


@pytest.fixture
def token(sidecar: SidecarProcess) -> str:
    return str(SidecarAdmin(str(sidecar.admin)).context())


def here(text: str, sidecar: SidecarProcess) -> str:
    return text.replace("127.0.0.1:9464", str(sidecar.admin)).replace("127.0.0.1:9465", str(sidecar.admin))


def test_shell_takes_over_a_token(kafka: KafkaCluster, sidecar: SidecarProcess, token: str, tmp_path: Path) -> None:
    (script,) = (block for block in blocks("sh", PAGE) if "curl" in block)
    assert token in run_in_shell(here(script, sidecar), kafka, tmp_path)


@pytest.mark.nightly
def test_java_takes_over_a_token(kafka: KafkaCluster, sidecar: SidecarProcess, token: str, tmp_path: Path) -> None:
    (snippet,) = blocks("java", PAGE)
    source = tmp_path / "Take.java"
    source.write_text(JAVA % here(snippet, sidecar))
    taken, damaged = kafka.java(source, token), kafka.java(source, token[:-1])
    assert (taken.returncode, "not a token" in damaged.stderr) == (0, True), taken.stderr + damaged.stderr


@pytest.mark.nightly
def test_go_takes_over_a_token(sidecar: SidecarProcess, token: str, tmp_path: Path) -> None:
    (snippet,) = blocks("go", PAGE)
    source = tmp_path / "take.go"
    source.write_text(GO % here(snippet, sidecar))
    subprocess.run(["go", "run", str(source), token], check=True)
    assert subprocess.run(["go", "run", str(source), token[:-1]], check=False).returncode == 1
