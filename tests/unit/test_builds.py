"""A binary runs only in the place of the very sources that it was compiled from."""

import shutil
from importlib import import_module
from importlib.machinery import EXTENSION_SUFFIXES

import pytest

from tidegate import builds

SOURCES = ["/".join(module.split(".")[1:]) + suffix for module in builds.MODULES for suffix in (".py", ".pxd")]


@pytest.fixture
def installed(tmp_path, monkeypatch, pytestconfig):
    """A copy of the sources with binaries of their names."""
    for source in SOURCES:
        (tmp_path / source).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(pytestconfig.rootpath / source, tmp_path / source)
    for name in builds.binary_names(tmp_path.joinpath).values():
        (tmp_path / (name + EXTENSION_SUFFIXES[0])).touch()
    monkeypatch.delenv(builds.INTERPRETED, raising=False)
    monkeypatch.setattr(builds, "__file__", str(tmp_path / "builds.py"))
    monkeypatch.setattr(builds, "_installed_folder", tmp_path.joinpath)
    monkeypatch.setattr(builds, "_binaries", builds._binaries.__wrapped__)
    assert builds.running_build() == "compiled"
    return tmp_path


@pytest.mark.parametrize("source", SOURCES)
def test_an_edited_source_is_interpreted(installed, source):
    with (installed / source).open("a") as file:
        file.write("\n")
    assert builds.running_build() == "interpreted"


def test_one_binary_does_not_run_without_the_other(installed):
    next(installed.glob("_skipper_*")).unlink()
    assert builds.running_build() == "interpreted"


def test_the_variable_turns_the_binaries_off(installed, monkeypatch):
    monkeypatch.setenv(builds.INTERPRETED, "1")
    assert builds.running_build() == "interpreted"


@pytest.mark.parametrize("module", builds.MODULES)
def test_the_build_that_is_named_runs(module):
    assert import_module(module).__file__.endswith(".py") == (builds.running_build() == "interpreted")
