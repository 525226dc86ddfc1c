"""Whatever has stopped an install, the next `make` completes it. Scripts stand in for Python, pip and uv."""

import os
import shutil
import subprocess

import pytest

from tests.support.programs import program
from tests.support.recipes import ROOT
from tests.support.waiting import PATIENCE_S

# As the module venv does, it links Python first, then installs pip, and writes `activate` last.
PYTHON = """
[ "$2" = venv ] || exit 0
[ "$3" != --clear ] || rm -rf .venv
mkdir -p .venv/bin
ln -sf "$PWD/python" .venv/bin/python
[ "$FAULT" != no_ensurepip ] || exit 1
cp pip uv .venv/bin
touch .venv/bin/activate
"""
# As pip does, it leaves a package alone that seems to be installed.
PIP = """
case "$*" in
    config*) [ -e no-index ] || echo index-url; exit ;;
    *uv.lock) exit ;;
    *"-e .") package=tidegate ;;
    *) package=dependency ;;
esac
[ "$FAULT" != "error_in_$package" ] || exit 1
[ ! -e .venv/$package ] || exit 0
echo half > .venv/$package
[ "$FAULT" != "interrupt_in_$package" ] || kill -KILL 0
echo whole > .venv/$package
"""
UV = """
[ "$FAULT" != private_ca ] || { echo "error: invalid peer certificate: UnknownIssuer" >&2; exit 2; }
echo uv > .venv/dependency
"""


@pytest.fixture
def clone(tmp_path):
    shutil.copy(ROOT / "Makefile", tmp_path)
    shutil.copytree(ROOT / "requirements", tmp_path / "requirements")
    (tmp_path / "pyproject.toml").touch()
    for name, script in (("python", PYTHON), ("pip", PIP), ("uv", UV)):
        (tmp_path / name).write_text(f"#!/bin/sh{script}")
        (tmp_path / name).chmod(0o755)
    return tmp_path


def make(clone, *arguments, fault=""):
    """Returns whether make has succeeded. It runs in a process group of its own, which an interrupt kills."""
    command = [program("make", "make"), "PYTHON=./python", *arguments]
    options = {"cwd": clone, "env": {"PATH": os.environ["PATH"], "FAULT": fault}, "timeout": PATIENCE_S}
    return subprocess.run(command, start_new_session=True, check=False, **options).returncode == 0


@pytest.mark.parametrize("target", [".venv/runtime", ".venv/dev"])
@pytest.mark.parametrize(
    "fault", ["no_ensurepip", "error_in_dependency", "interrupt_in_dependency", "interrupt_in_tidegate"]
)
def test_next_make_recovers(clone, target, fault):
    assert not make(clone, target, fault=fault)
    assert make(clone, target)
    assert [(clone / ".venv" / name).read_text() for name in ("dependency", "tidegate")] == ["whole\n", "whole\n"]
    assert make(clone, "--question", target)


def test_build_error_keeps_the_environment(clone):
    assert not make(clone, ".venv/dev", fault="error_in_tidegate")
    (clone / ".venv/added").touch()
    assert make(clone, ".venv/dev")
    assert (clone / ".venv/added").exists()


def test_fallback_to_pip_is_explained(clone, capfd):
    (clone / "no-index").touch()
    assert make(clone, ".venv/runtime", fault="private_ca")
    output = "".join(capfd.readouterr())
    assert "error" not in output
    assert "Installing with pip" in output
    assert "UnknownIssuer" in (clone / ".venv/uv.log").read_text()
    assert (clone / ".venv/dependency").read_text() == "whole\n"


@pytest.mark.parametrize("has_index", [False, True])
def test_no_fallback_no_notice(clone, capfd, has_index):
    if not has_index:
        (clone / "no-index").touch()
    assert make(clone, ".venv/runtime")
    assert "with pip" not in "".join(capfd.readouterr())
    assert (clone / ".venv/dependency").read_text() == ("whole\n" if has_index else "uv\n")


def test_failure_of_both_installers_fails(clone):
    (clone / "no-index").touch()
    (clone / "uv").write_text("#!/bin/sh\nexit 2\n")
    assert not make(clone, ".venv/runtime", fault="error_in_dependency")
