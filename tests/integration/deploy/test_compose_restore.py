"""The backup and restore commands of the Compose stack, with folders in the place of the container's mounts."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from kafka import KafkaAdminClient

from tests.support import raw_topics
from tests.support.compose_backend import ComposeBackend
from tests.support.recipes import ROOT, commands

pytestmark = pytest.mark.slow

RUN = "docker compose run --rm --no-deps -T --entrypoint "


class Stack:
    """The backend of the Compose file, with the topic `old`."""

    def __init__(self, folder):
        self.folder = folder
        self.volume = folder / "volume"
        self.volume.mkdir()
        self.backend = ComposeBackend(folder, data_dir=self.volume)
        (folder / "restore.sh").write_text(self._with_folders((ROOT / "deploy/restore.sh").read_text()))
        self.create("old")

    def create(self, topic):
        with self.backend:
            raw_topics.create(self.backend.brokers[1], topic, [1])

    def topics(self):
        with self.backend:
            admin = KafkaAdminClient(bootstrap_servers=str(self.backend.brokers[1]))
            try:
                return sorted(admin.list_topics())
            finally:
                admin.close()

    def run(self, entrypoint):
        """Runs the page's command that has this entry point."""
        lines = commands(ROOT / "docs/reference/backend.md", "Backup and restore in Compose")
        (line,) = (line for line in lines if line.startswith(f"{RUN}{entrypoint} backend "))
        script = self._with_folders(line.removeprefix(RUN).replace(" backend ", " ", 1))
        environment = {**os.environ, "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"}
        return subprocess.run(
            ["sh", "-c", script], cwd=self.folder, env=environment, capture_output=True, text=True, check=False
        )

    def contents(self):
        return {path: path.is_file() and path.read_bytes() for path in self.volume.rglob("*")}

    def _with_folders(self, text):
        return text.replace("/var/lib/tidegate", str(self.volume)).replace("/etc/tidegate", str(self.folder))


@pytest.fixture
def stack(tmp_path):
    stack = Stack(tmp_path)
    stack.run("tar").check_returncode()
    return stack


def test_restore_returns_to_the_backup(stack):
    stack.create("new")
    done = stack.run("sh")
    assert done.returncode == 0, done.stderr
    assert stack.topics() == ["old"]
    (replaced,) = stack.volume.glob("replaced-*")
    assert str(replaced) in done.stdout
    assert (replaced / "node-101/meta.properties").exists()


def test_restore_into_an_empty_volume(stack):
    shutil.rmtree(stack.volume)
    stack.volume.mkdir()
    stack.run("sh").check_returncode()
    assert stack.topics() == ["old"]
    assert all(path.name.startswith("node-") for path in stack.volume.iterdir())


def test_bad_backup_changes_nothing(stack):
    before = stack.contents()
    backup = stack.folder / "backup.tar"
    whole = backup.read_bytes()
    empty_archive = bytes(10240)
    other_cluster = whole.replace(b"cluster.id=dG", b"cluster.id=XX")
    for content in (b"", b"no archive", whole[:1100], empty_archive, other_cluster):
        backup.write_bytes(content)
        assert stack.run("sh").returncode != 0
        assert stack.contents() == before


def test_running_backend_is_not_restored(stack):
    with stack.backend:
        done = stack.run("sh")
    assert done.returncode == 1
    assert "docker compose down" in done.stderr
    assert all(path.name.startswith("node-") for path in stack.volume.iterdir())
