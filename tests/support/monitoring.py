"""The rules and the dashboard in deploy/monitoring, and a backend to scrape."""

import contextlib
import json
import os
import re
import subprocess
import sys
from functools import partial
from urllib.request import ProxyHandler, build_opener

import yaml

from tests.support.backend_processes import READY
from tests.support.kafka.ports import free_ports
from tests.support.programs import program
from tests.support.recipes import ROOT

MONITORING = ROOT / "deploy/monitoring"
VARIABLES = {"$__rate_interval": "5m", "$__range_s": "300", "$__range": "5m"}
PACKAGE = "Debian's package prometheus"
STARTED = "process_start_time_seconds"
EVER_FIRED = 'group by (alertname) (count_over_time(ALERTS{alertstate="firing"}[1d]))'
BUILD_TIMEOUT_S = 1800
"""A first build takes six minutes of processor time; Go caches most of it."""


def build_promtool(folder):
    """Returns the promtool of the Prometheus that the Compose stack runs; Debian has only Prometheus 2."""
    image = re.search(r"prom/prometheus:v(\d+)\.(\d+)\.(\d+)", (ROOT / "compose.yaml").read_text())
    major, minor, patch = map(int, image.groups())
    # Prometheus 3.5.3 is the module's v0.305.3.
    module = f"github.com/prometheus/prometheus@v0.{major}{minor:02}.{patch}"
    go = program("go", "Go")
    run = partial(subprocess.run, env=os.environ | {"CGO_ENABLED": "0"}, timeout=BUILD_TIMEOUT_S, check=True)
    source = json.loads(run([go, "mod", "download", "-json", module], cwd=folder, stdout=subprocess.PIPE).stdout)
    # `go install` refuses a module whose go.mod replaces another module.
    run([go, "build", "-o", folder / "promtool", "./cmd/promtool"], cwd=source["Dir"])
    return folder / "promtool"


def rules():
    return [
        rule for group in yaml.safe_load((MONITORING / "rules.yaml").read_text())["groups"] for rule in group["rules"]
    ]


def queries(title=None):
    """Returns the expressions of one panel or of all, as Grafana sends them while its variables are set to All."""
    board = json.loads((MONITORING / "dashboard.json").read_text())
    panels = [panel for each in board["panels"] for panel in each.get("panels", [each])]
    found = [target["expr"] for panel in panels if title in (None, panel["title"]) for target in panel["targets"]]
    chosen = {f"${each['name']}": each["allValue"] for each in board["templating"]["list"] if each["type"] == "query"}
    for variable, value in (VARIABLES | chosen).items():
        found = [expression.replace(variable, value) for expression in found]
    return found


def scrape(admin):
    """Returns the value of each series. promtool's clock begins at 0, by when the process has run for an hour."""
    with build_opener(ProxyHandler({})).open(f"http://{admin}/metrics") as response:
        lines = response.read().decode().splitlines()
    samples = (line.rsplit(" ", 1) for line in lines if not line.startswith("#"))
    return {name: f"{float(value):f}" for name, value in samples} | {"up": "1", STARTED: "-3600"}


def check_query(folder, expression, minute, samples, *targets, interval="1m"):
    """Has promtool check the samples of an expression, given the series of each target, scraped every `interval`."""
    series = []
    # promtool is slow to load series, and no rule reads most of them.
    used = set(re.findall(r"\w+", expression + (MONITORING / "rules.yaml").read_text()))
    for number, target in enumerate(targets):
        for text, values in target.items():
            name, _, labels = text.removesuffix("}").partition("{")
            if name in used or "__name__" in used:
                series.append({"series": f'{name}{{job="a",instance="{number}",{labels}}}', "values": values})
    expected = [{"labels": labels, "value": value} for labels, value in samples.items()]
    query = {"expr": expression, "eval_time": f"{minute}m", "exp_samples": expected}
    test = {"interval": interval, "input_series": series, "promql_expr_test": [query]}
    file = folder / "test.json"
    rule_files = [str(MONITORING / "rules.yaml")]
    file.write_text(json.dumps({"rule_files": rule_files, "evaluation_interval": interval, "tests": [test]}))
    command = [program("promtool", PACKAGE), "test", "rules", file]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


@contextlib.contextmanager
def backend_admin(folder):
    """Runs a backend of one node, and provides its admin address."""
    broker, controller, admin = (f"127.0.0.1:{port}" for port in free_ports(3))
    node = {"id": 1, "roles": ["controller", "broker"], "listen": broker, "controller_listen": controller}
    config = {"cluster_id": "c", "nodes": [node], "admin": {"bind": admin}, "data_dir": str(folder / "backend")}
    (folder / "backend.yaml").write_text(yaml.safe_dump(config))
    command = [sys.executable, "-m", "tidegate", "backend", "--config", folder / "backend.yaml"]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
        try:
            assert any(READY in line for line in process.stderr)
            yield admin
        finally:
            process.kill()
