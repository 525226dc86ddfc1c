"""Installs Tidegate as users do, but without a network: its dependencies are those of the tests."""

import os
import shutil
import subprocess
import sysconfig
import venv

from tests.support.recipes import ROOT

TIMEOUT_S = 300
NOT_SOURCE = shutil.ignore_patterns(".*", "__pycache__", "*.egg-info", "*.so", "build", "dist", "tests")


def copy_of_source(folder):
    """Copies the work tree, with its links and without what was built in it."""
    return shutil.copytree(ROOT, folder, symlinks=True, ignore=NOT_SOURCE)


def run(*command, cwd, compiles=False):
    """Returns the output of a command that must succeed, and to which the checkout is unknown."""
    hidden = ("PYTHONPATH", "TIDEGATE_INTERPRETED", "GIT_")
    environment = {name: value for name, value in os.environ.items() if not name.startswith(hidden)}
    environment |= {"PIP_NO_INDEX": "1", "GIT_CONFIG_GLOBAL": os.devnull}
    if not compiles:
        environment["TIDEGATE_INTERPRETED"] = "1"
    ended = subprocess.run(
        command, cwd=cwd, env=environment, capture_output=True, text=True, timeout=TIMEOUT_S, check=False
    )
    assert ended.returncode == 0, ended.stdout + ended.stderr
    return ended.stdout


def install(folder, *what):
    """Installs into a new virtual environment; returns the folder of its programs."""
    venv.create(folder, symlinks=True)
    (site,) = folder.glob("lib/*/site-packages")
    # Python reads no .pth files in a folder that is added so; one of them leads to the checkout.
    (site / "dependencies.pth").write_text(sysconfig.get_path("purelib"))
    options = ("--no-deps", "--no-build-isolation", "--no-compile", "--no-cache-dir", "--ignore-installed")
    run(folder / "bin" / "python", "-m", "pip", "install", *options, *what, cwd=folder)
    return folder / "bin"
