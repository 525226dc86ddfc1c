"""The installs that the README gives, and their upgrades under a running sidecar. They use the package index."""

import os
import re
import signal
import subprocess
import sys
from contextlib import contextmanager

import pytest
import uv

from tests.support.installing import TIMEOUT_S, copy_of_source
from tests.support.kafka.ports import HOST, free_ports
from tests.support.programs import program
from tests.support.recipes import ROOT
from tests.support.waiting import PATIENCE_S
from tidegate.testing.embedded_kafka import EmbeddedKafka

pytestmark = [pytest.mark.slow, pytest.mark.nightly, pytest.mark.xdist_group("packages")]

WITH_EXTRA = ".[kafka-python]"


class User:
    """Somebody with a clone, whose installers write only below ``home``."""

    def __init__(self, home):
        self.home = home
        self.clone = copy_of_source(home / "clone")
        hidden = ("PYTHONPATH", "TIDEGATE_INTERPRETED", "VIRTUAL_ENV")
        self.environment = {name: value for name, value in os.environ.items() if name not in hidden} | {
            "PIPX_HOME": str(home / "pipx"),
            "PIPX_BIN_DIR": str(home / "bin"),
            "PIPX_MAN_DIR": str(home / "man"),
            "PIPX_DEFAULT_PYTHON": sys.executable,
            "UV_TOOL_DIR": str(home / "uv"),
            "UV_TOOL_BIN_DIR": str(home / "bin"),
            "UV_PYTHON": sys.executable,
        }

    def run(self, *command, cwd=None):
        options = {"cwd": cwd or self.home, "env": self.environment, "timeout": TIMEOUT_S}
        ended = subprocess.run(command, capture_output=True, text=True, check=False, **options)
        assert ended.returncode == 0, ended.stdout + ended.stderr
        return ended.stdout

    def replace(self, path, old, new):
        file = self.clone / path
        assert old in file.read_text()
        file.write_text(file.read_text().replace(old, new))

    @contextmanager
    def sidecar(self, bootstrap):
        port, admin, *nodes = free_ports(6)
        addresses = [f"--listen={HOST}:{port}", f"--admin={HOST}:{admin}", f"--node-ports={nodes[0]}-{nodes[-1]}"]
        command = [self.home / "bin/tidegate", "run", f"--bootstrap={bootstrap}", *addresses]
        with subprocess.Popen(
            command, cwd=self.home, env=self.environment, stderr=subprocess.PIPE, text=True
        ) as process:
            try:
                yield process
            finally:
                process.kill()
                process.wait(PATIENCE_S)


# Each installer yields the Python of its install, and upgrades when it is resumed.


def with_pipx(user):
    pipx = program("pipx", "pipx")
    user.run(pipx, "install", WITH_EXTRA, cwd=user.clone)
    yield user.home / "pipx/venvs/tidegate/bin/python"
    user.run(pipx, "upgrade", "tidegate")


def with_pipx_from_a_wheel(user):
    pipx = program("pipx", "pipx")
    page = (ROOT / "docs/reference/upgrading.md").read_text()
    ((variable, options),) = re.findall(r"`(\w+=\w+) pipx (install [^`]+)`", page)

    def built_wheel():
        user.run(user.home / "builder/bin/pip", "wheel", "--no-deps", "--wheel-dir", "dist", ".", cwd=user.clone)
        (wheel,) = user.clone.glob("dist/*.whl")
        return f"{wheel}{WITH_EXTRA.removeprefix('.')}"

    user.run(sys.executable, "-m", "venv", user.home / "builder")
    user.run(pipx, "install", built_wheel())
    yield user.home / "pipx/venvs/tidegate/bin/python"
    user.run("env", variable, pipx, *options.split(), built_wheel())


def with_uv(user):
    user.run(uv.find_uv_bin(), "tool", "install", WITH_EXTRA, cwd=user.clone)
    yield user.home / "uv/tidegate/bin/python"
    # Without the option, uv builds a folder again only if its pyproject.toml or setup.py has changed.
    user.run(uv.find_uv_bin(), "tool", "upgrade", "--reinstall", "tidegate")


def with_venv(user):
    user.run(sys.executable, "-m", "venv", user.home)
    user.run(user.home / "bin/pip", "install", WITH_EXTRA, cwd=user.clone)
    yield user.home / "bin/python"
    user.run(user.home / "bin/pip", "install", WITH_EXTRA, cwd=user.clone)


def log_until_ready(process):
    log = ""
    for line in process.stderr:
        log += line
        assert "ERROR" not in line, log
        if line.startswith("tidegate ready"):
            return log
    pytest.fail(f"the sidecar has ended: {log}")


@pytest.mark.parametrize("installer", [with_pipx, with_pipx_from_a_wheel, with_uv, with_venv])
def test_upgrade_reaches_running_sidecar(installer, tmp_path):
    """The number of the version stays, as between two releases, so an installer may see nothing to do."""
    user = User(tmp_path)
    former_module = user.clone / "sidecar/former.py"
    former_module.touch()
    steps = installer(user)
    python = next(steps)
    with EmbeddedKafka() as kafka, user.sidecar(kafka.bootstrap) as sidecar:
        assert "(compiled)" in log_until_ready(sidecar)
        former_module.unlink()
        user.replace("sidecar/process.py", "running tidegate", "running the next tidegate")
        # The binaries of the former sources do not fit after this.
        user.replace("sidecar/net/relay.py", "\nclass ", "\n# A change.\nclass ")
        next(steps, None)
        sidecar.send_signal(signal.SIGUSR2)
        (line,) = (line for line in log_until_ready(sidecar).splitlines() if "running the next tidegate" in line)
        assert line.endswith("(compiled)")
    code = (
        "import importlib.util as util; print(*(bool(util.find_spec(n)) for n in ('kafka', 'tidegate.sidecar.former')))"
    )
    assert user.run(python, "-c", code) == "True False\n"
