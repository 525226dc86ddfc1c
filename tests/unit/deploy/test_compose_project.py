"""The documented Compose commands use a project of their own, and the former command keeps its project."""

import json
import os
import subprocess

import pytest
import yaml

from tests.support.programs import program
from tests.support.recipes import MANUAL, ROOT, commands

pytestmark = pytest.mark.ci

FORMER = ("-f", "deploy/compose.yaml")


def project(*options):
    command = [program("docker-compose", "Docker Compose 2 or later"), *options, "config", "--format", "json"]
    environment = {name: value for name, value in os.environ.items() if not name.startswith("COMPOSE_")}
    return json.loads(subprocess.run(command, cwd=ROOT, env=environment, stdout=subprocess.PIPE, check=True).stdout)


def names(config):
    """Returns the names by which the engine knows the project, its volumes and its networks."""
    resources = [*config["volumes"].values(), *config["networks"].values()]
    return [config["name"], *(resource["name"] for resource in resources)]


def test_project_has_its_own_names():
    assert names(project()) == ["tidegate", "tidegate_backend-data", "tidegate_default"]


def test_former_command_keeps_its_names():
    assert names(project(*FORMER)) == ["deploy", "deploy_backend-data", "tidegate"]


@pytest.mark.parametrize("profile", [(), ("--profile", "kafka")], ids=["default", "kafka"])
def test_both_commands_have_the_same_services(profile):
    assert project(*profile)["services"] == project(*FORMER, *profile)["services"]


def test_pages_use_the_named_project():
    lines = [line for page in MANUAL for line in commands(page) if line.startswith("docker compose")]
    assert "docker compose up --build --wait" in lines
    assert [line for line in lines if "deploy/compose.yaml" in line] == []


def test_nightly_runs_the_command_of_the_readme():
    (command,) = (line for line in commands(ROOT / "README.md") if line.startswith("docker compose"))
    jobs = yaml.safe_load((ROOT / ".github/workflows/nightly.yaml").read_text())["jobs"]
    assert {"run": command} in jobs["compose"]["steps"]
