"""The documented Compose commands use a project of their own, and no command silently gets another volume."""

import json
import os
import subprocess

import pytest
import yaml

from tests.support.programs import program
from tests.support.recipes import MANUAL, ROOT, commands

pytestmark = pytest.mark.ci


def compose(*options, folder=ROOT):
    command = [program("docker-compose", "Docker Compose 2 or later"), *options, "config", "--format", "json"]
    environment = {name: value for name, value in os.environ.items() if not name.startswith("COMPOSE_")}
    return subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, check=False)


def project(*options):
    done = compose(*options)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def names(config):
    """Returns the names by which the engine knows the project, its volumes and its networks."""
    resources = [*config["volumes"].values(), *config["networks"].values()]
    return [config["name"], *(resource["name"] for resource in resources)]


def test_project_has_its_own_names():
    assert names(project()) == ["tidegate", "tidegate_backend-data", "tidegate_default"]


@pytest.mark.parametrize("options", [(), ("-f", "compose.yaml"), ("-p", "deploy")])
def test_compose_fails_in_the_folder_deploy(options):
    done = compose(*options, folder=ROOT / "deploy")
    assert done.returncode != 0
    assert "add -p deploy" in done.stderr


def test_the_remedy_keeps_the_volume_of_the_project_deploy():
    assert project("-p", "deploy")["volumes"]["backend-data"]["name"] == "deploy_backend-data"


def test_pages_use_the_named_project():
    lines = [line for page in MANUAL for line in commands(page) if line.startswith("docker compose")]
    assert "docker compose up --build --wait" in lines
    assert [line for line in lines if "deploy/compose.yaml" in line] == []


def test_nightly_runs_the_command_of_the_readme():
    (command,) = (line for line in commands(ROOT / "README.md") if line.startswith("docker compose"))
    jobs = yaml.safe_load((ROOT / ".github/workflows/nightly.yaml").read_text())["jobs"]
    assert {"run": command} in jobs["compose"]["steps"]
