"""What the commands import, and from where; each test runs a process of its own."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
from importlib.metadata import version
from pathlib import Path

import aiohttp
import pytest
from kio.schema.metadata.v12 import MetadataResponse

from tests.support.fake_broker import FakeCluster
from tests.support.kafka.ports import HOST, free_ports
from tests.support.raw_client import RawConnection
from tests.support.sidecar_app import ALL_TOPICS
from tests.support.waiting import PATIENCE_S
from tidegate.builds import running_build

ROOT = Path(__file__).parents[3]
EXAMPLE = ROOT / "config" / "examples" / "sidecar.yaml"
SCRIPT = Path(sys.executable).with_name("tidegate")
FOLDERS = ("codec", "config", "sidecar", "backend")
OURS = tuple(f"tidegate.{name}" for name in FOLDERS)
TRAP = "raise SystemExit('somebody else\\'s {name} was imported')\n"


def run(*command: str | Path, cwd: Path = ROOT, **environment: str) -> subprocess.CompletedProcess[str]:
    clean = {name: value for name, value in os.environ.items() if not name.startswith("PYTHON")}
    return subprocess.run(
        command, cwd=cwd, env={**clean, **environment}, capture_output=True, text=True, timeout=60, check=False
    )


@pytest.fixture
def trapped(tmp_path: Path) -> Path:
    """Creates a working directory with modules that have the names of Tidegate's own folders."""
    for name in FOLDERS:
        (tmp_path / f"{name}.py").write_text(TRAP.format(name=name))
    package = tmp_path / "config"
    package.mkdir()
    (package / "__init__.py").write_text(TRAP.format(name="config"))
    return tmp_path


STARTS: dict[str, tuple[list[str | Path], dict[str, str]]] = {
    "console script": ([SCRIPT], {}),
    "console script, working directory on PYTHONPATH": ([SCRIPT], {"PYTHONPATH": f".{os.pathsep}"}),
    "python -P -m": ([sys.executable, "-P", "-m", "tidegate"], {}),
    "python -m": ([sys.executable, "-m", "tidegate"], {}),
}


@pytest.mark.parametrize("start", STARTS)
@pytest.mark.slow
def test_modules_in_the_working_directory_are_not_imported(trapped: Path, start: str) -> None:
    command, environment = STARTS[start]
    result = run(*command, "check", EXAMPLE, cwd=trapped, **environment)
    assert (result.returncode, result.stdout, result.stderr) == (0, f"{EXAMPLE}: valid sidecar configuration\n", "")


def test_import_trap(trapped: Path) -> None:
    result = run(sys.executable, "-c", "import config.load", cwd=trapped)
    assert "somebody else's config was imported" in result.stderr


@pytest.mark.ci
def test_deleted_working_directory(tmp_path: Path) -> None:
    gone = tmp_path / "gone"
    gone.mkdir()
    result = run("sh", "-c", f'rmdir "{gone}" && exec "{SCRIPT}" check "{EXAMPLE}"', cwd=gone)
    assert result.returncode == 0, result.stderr


def imported(statement: str) -> set[str]:
    """The modules that a statement imports, in addition to those of the interpreter's start."""
    result = run(
        sys.executable, "-c", f"import sys; before = {{*sys.modules}}\n{statement}\nprint(*{{*sys.modules}} - before)"
    )
    assert result.returncode == 0, result.stderr
    return set(result.stdout.splitlines()[-1].split())


def test_package_imports_the_standard_library_only() -> None:
    loaded = imported("import tidegate.cli\nfrom tidegate import *")
    assert "tidegate.factory" in loaded
    names = {name.partition(".")[0] for name in loaded}
    # Python 3.15 generates this module of its own, and does not list it.
    assert names - sys.stdlib_module_names - {"_missing_stdlib_info"} == {"tidegate"}
    assert not loaded & {*OURS, "asyncio", "http.client"}


@pytest.mark.parametrize("command", ["status", "token"])
def test_questions_to_a_sidecar_need_no_configuration(command: str) -> None:
    loaded = imported(f"import tidegate.cli.{command}")
    assert "tidegate.sidecar_admin" in loaded
    assert not loaded & {"pydantic", "yaml", "asyncio", "tidegate.sidecar"}


@pytest.mark.parametrize("command", ["wait", "lag"])
@pytest.mark.ci
def test_a_survey_imports_no_sidecar(command: str) -> None:
    loaded = imported(f"import tidegate.cli.{command}")
    assert "tidegate.sidecar.survey" in loaded
    assert not loaded & {"tidegate.sidecar.app", "tidegate.sidecar.net.driver", "prometheus_client", "h11"}


@pytest.mark.ci
def test_child_sidecar_imports_only_what_its_start_needs() -> None:
    loaded = imported("import tidegate.child_sidecar.process")
    assert "tidegate.sidecar.app" in loaded
    assert not loaded & {"yaml", "prometheus_client", "http.client", "tidegate.config.load"}


def test_help_imports_no_command() -> None:
    loaded = imported("import tidegate.cli.group as g\ng.tidegate(['--help'], standalone_mode=False)")
    assert "click" in loaded
    assert not loaded & {*OURS, "pydantic", "yaml", "aiohttp", "uvloop", "construct", "prometheus_client", "asyncio"}


SERVING = """
import sys
from tidegate.cli.group import tidegate
from tidegate.sidecar import process

def ready(*_):
    global at_start
    at_start = {*sys.modules}
    print(flush=True)

process.print_line = ready
tidegate(sys.argv[1:], standalone_mode=False)
print(*at_start)
print(*{*sys.modules} - at_start)
"""


@pytest.mark.ci
async def test_sidecar_imports_only_what_it_needs_and_nothing_while_it_serves() -> None:
    listen, admin, node = free_ports(3)
    async with FakeCluster(1) as cluster:
        process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-c", SERVING, "run", f"--bootstrap={cluster.brokers[1].address}"),
            *(f"--listen={HOST}:{listen}", f"--admin={HOST}:{admin}", f"--node-ports={node}-{node}"),
            stdout=subprocess.PIPE,
        )
        try:
            await asyncio.wait_for(process.stdout.readline(), PATIENCE_S)
            async with await RawConnection.open((HOST, listen)) as client:
                assert (await client.ask(ALL_TOPICS, MetadataResponse)).brokers
            async with aiohttp.ClientSession() as session, session.get(f"http://{HOST}:{admin}/metrics") as response:
                assert "tidegate_ready 1" in await response.text()
        finally:
            process.terminate()
            output, _ = await process.communicate()
    loaded, later = (set(line.split()) for line in output.decode().splitlines())
    assert not later
    assert "uvloop" in loaded
    assert not loaded & {
        "difflib",
        "yaml",
        "tidegate.factory",
        "tidegate.client_libraries",
        "tidegate.child_sidecar",
        "tidegate.store",
        "tidegate.verify",
        "tidegate.workload",
        "aiohttp",
        "rpds",
        "tidegate.backend",
        "tidegate.config.backend",
        "cryptography",
        "javaproperties",
        "botocore",
        "tidegate.config.key_stores",
        "tidegate.sidecar.net.credentials.token_renewal",
        "construct",
        "rich",
    }


@pytest.mark.ci
def test_changes_needs_no_extra() -> None:
    loaded = imported("import tidegate.cli.changes")
    assert "tidegate.changes.following" in loaded
    assert not loaded & {"aiohttp", "rpds", "tidegate.backend", "construct"}


@pytest.mark.ci
def test_verify_needs_no_backend() -> None:
    loaded = imported("import tidegate.cli.verify")
    assert "tidegate.verify.runner" in loaded
    assert not loaded & {"rpds", "tidegate.backend", "tidegate.demo"}


def test_version() -> None:
    result = run(SCRIPT, "--version")
    assert (result.returncode, result.stdout) == (0, f"tidegate {version('tidegate')} ({running_build()})\n")
