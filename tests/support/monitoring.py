"""The rules and the dashboard in deploy/monitoring, and a backend to scrape."""

import contextlib
import json
import subprocess
import sys

import yaml

from tests.support.backend_processes import READY
from tests.support.kafka.ports import free_ports
from tests.support.recipes import ROOT

MONITORING = ROOT / "deploy/monitoring"
VARIABLES = {"$__rate_interval": "5m", "$__range": "5m"}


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
