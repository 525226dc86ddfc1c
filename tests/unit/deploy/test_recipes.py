"""The recipes are valid where no cluster is needed; tests/integration/pages/test_recipes.py runs them."""

import re
import shlex
import subprocess
import sys

import pytest
import yaml

from tests.support.complaints.table import as_table
from tests.support.programs import program
from tests.support.recipes import ROOT, blocks
from tests.unit.deploy.manifests import VERSIONS, helm
from tidegate.testing.embedded_kafka import EmbeddedKafka


def test_complaints_on_the_page_are_those_tested() -> None:
    assert as_table() in (ROOT / "docs/bug-reports.md").read_text()


def test_compose_accepts_the_services(tmp_path):
    (text,) = (block for block in blocks("yaml") if block.startswith("services:"))
    (tmp_path / "compose.yaml").write_text(text)
    command = [program("docker-compose", "Docker Compose 2 or later"), "config", "--services"]
    started = subprocess.run(command, cwd=tmp_path, stdout=subprocess.PIPE, text=True, check=True).stdout
    assert started.split() == ["topics-ready", "application"]


def test_helm_takes_the_job_for_a_hook_that_kubernetes_accepts(tmp_path):
    (text,) = (block for block in blocks("yaml") if "kind: Job" in block)
    (tmp_path / "templates").mkdir()
    (tmp_path / "templates/job.yaml").write_text(text)
    (tmp_path / "Chart.yaml").write_text("{apiVersion: v2, name: shop, version: 1.0.0}")
    assert not helm("template", str(tmp_path), "--no-hooks").strip()
    job = yaml.safe_load(helm("template", str(tmp_path)))
    pytest.importorskip("kubernetes_validate").validate(job, VERSIONS[-1], strict=True)


@pytest.mark.ci
def test_terraform_gets_the_sidecars_address_in_the_providers_variable(tmp_path):
    (line,) = (block for block in blocks("sh") if "-- terraform" in block)
    (variable,) = re.findall(r"bootstrap_servers = \[var\.(\w+)\]", *blocks("hcl"))
    command = [sys.executable, "-m", *shlex.split(line.replace("terraform", "echo"))]
    with EmbeddedKafka() as cluster:
        (tmp_path / "client.properties").write_text(f"bootstrap.servers={cluster.bootstrap}")
        done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=True)
    (address,) = re.findall(r"ready: bootstrap (\S+),", done.stderr)
    assert done.stdout == f"apply -var {variable}={address}\n"
