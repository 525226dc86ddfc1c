"""The lock files satisfy the package, and install without a compiler on each system."""

import re
import subprocess
import sys
import tomllib

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tests.support.recipes import ROOT

PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())
LINUX = {"sys_platform": "linux", "platform_machine": "x86_64"}
INTEL_MAC = {"sys_platform": "darwin", "platform_machine": "x86_64"}


def on(system, lines):
    return [each for each in map(Requirement, lines) if each.marker is None or each.marker.evaluate(system)]


def locked(name, system):
    """Returns the versions of the packages that have hashes."""
    lines = re.findall(r"^(\w.*) \\\n +--hash=", (ROOT / f"requirements/{name}.lock").read_text(), re.MULTILINE)
    return {each.name: str(each.specifier).removeprefix("==") for each in on(system, lines)}


@pytest.mark.parametrize("system", [LINUX, INTEL_MAC], ids=["linux", "intel mac"])
def test_the_lock_files_satisfy_the_package_with_hashes(system):
    """The image installs with --no-deps, so pip would not notice."""
    versions, project = locked("backend", system) | locked("kerberos", system), PROJECT["project"]
    needs = project["dependencies"] + project["optional-dependencies"]["kerberos"] + PROJECT["build-system"]["requires"]
    for needed in on(system, needs):
        assert versions[canonicalize_name(needed.name)] in needed.specifier


def test_msk_lock_changes_no_version():
    assert locked("msk", LINUX).items() <= (locked("dev", LINUX) | locked("runtime", LINUX)).items()


def test_lowest_lock_has_the_lower_bounds():
    project = PROJECT["project"]
    extras = project["optional-dependencies"]
    optional = [line for name in extras.keys() - {"dev", "kerberos"} for line in extras[name]]
    versions = locked("lowest", LINUX)
    for needed in on(LINUX, project["dependencies"] + optional):
        (bound,) = (each.version for each in needed.specifier if each.operator == ">=")
        assert f"{versions[canonicalize_name(needed.name)]}.".startswith(f"{bound}."), "run `make lock`"


def test_only_intel_macs_stay_with_an_older_cryptography():
    for name in ("runtime", "backend", "dev"):
        majors = [int(locked(name, system)["cryptography"].partition(".")[0]) for system in (INTEL_MAC, LINUX)]
        assert majors[0] < 49 <= majors[1]


def test_the_quick_tests_need_no_headers_of_kerberos():
    assert "gssapi" not in locked("dev", LINUX)


@pytest.mark.nightly
@pytest.mark.slow
@pytest.mark.parametrize("python", ["3.11", "3.15"])
@pytest.mark.parametrize("platform", ["x86_64-manylinux_2_28", "x86_64-apple-darwin", "aarch64-apple-darwin"])
def test_each_package_of_the_tests_has_a_wheel(python, platform, tmp_path):
    install = [sys.executable, "-m", "uv", "pip", "install", "--dry-run", "--only-binary=:all:", "--target", tmp_path]
    system = ["--python", sys.executable, "--python-version", python, "--python-platform", platform]
    command = [*install, *system, "-r", ROOT / "requirements/dev.lock"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
