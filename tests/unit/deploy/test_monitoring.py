"""The alert rules fire when they should; tests/integration/monitoring runs them with a real sidecar."""

import subprocess
from typing import Any

import pytest
import yaml

from tests.support.monitoring import BUILD_TIMEOUT_S, MONITORING, PACKAGE, build_promtool
from tests.support.programs import program
from tests.support.recipes import ROOT, blocks
from tidegate.config.load import parse_sidecar


def read(name: str) -> Any:
    return yaml.safe_load((MONITORING / name).read_text())


def check_rules(promtool):
    command = [promtool, "test", "rules", str(MONITORING / "rules.test.yaml")]
    result = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert result.returncode == 0, result.stdout + result.stderr


@pytest.mark.ci
def test_each_alert_fires_in_time_and_not_before() -> None:
    check_rules(program("promtool", PACKAGE))


@pytest.mark.slow
@pytest.mark.no_cover
@pytest.mark.timeout(BUILD_TIMEOUT_S + 120)
def test_alerts_on_the_prometheus_of_compose(tmp_path):
    check_rules(build_promtool(tmp_path))


def test_each_alert_has_a_test_and_an_explanation() -> None:
    alerts = {
        rule["alert"]: rule for group in read("rules.yaml")["groups"] for rule in group["rules"] if "alert" in rule
    }
    assert [test["name"] for test in read("rules.test.yaml")["tests"]] == list(alerts)
    for alert in alerts.values():
        assert alert["labels"]["severity"] in ("warning", "critical")
        assert alert["annotations"].keys() == {"summary", "description"}


def test_documented_scrape_config_is_valid(tmp_path):
    (example,) = blocks("yaml", ROOT / "docs/operate.md", "How do I scrape it with Prometheus?")
    (job,) = yaml.safe_load(example)["scrape_configs"]
    (tmp_path / "prometheus.yml").write_text(example)
    (tmp_path / job["authorization"]["credentials_file"]).write_text("secret")
    command = [program("promtool", PACKAGE), "check", "config", tmp_path / "prometheus.yml"]
    result = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert result.returncode == 0, result.stdout + result.stderr

    default = parse_sidecar("cluster: {bootstrap_servers: ['kafka:9092']}", "page").admin.bind
    ports = {int(target.rpartition(":")[2]) for group in job["static_configs"] for target in group["targets"]}
    assert ports == {default.port}
