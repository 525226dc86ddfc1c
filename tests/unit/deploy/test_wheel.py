"""The wheel installs one package, `tidegate`, and does not shadow an application's `config`."""

import os
import shutil
import subprocess
import sys
import zipfile
from pathlib import Path
from typing import Final

import pytest

ROOT: Final = Path(__file__).parents[3]
EXAMPLE: Final = ROOT / "config" / "examples" / "sidecar.yaml"
HOST: Final = "NAME = 'the application'\n"


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("wheel")
    source = folder / "source"
    source.mkdir()
    for name in ("pyproject.toml", "README.md", "LICENSE"):
        shutil.copy(ROOT / name, source)
    for name in ("tidegate", "backend", "codec", "config", "sidecar"):
        shutil.copytree(ROOT / name, source / name, symlinks=True, ignore=shutil.ignore_patterns("__pycache__"))
    command: list[str | Path] = [
        sys.executable,
        "-m",
        "pip",
        "wheel",
        "-q",
        "--no-deps",
        "--no-build-isolation",
        "-w",
        folder,
        source,
    ]
    subprocess.run(command, check=True, timeout=120, env={**os.environ, "PIP_DISABLE_PIP_VERSION_CHECK": "1"})
    return next(folder.glob("*.whl"))


def test_wheel_contains_one_package(wheel: Path) -> None:
    with zipfile.ZipFile(wheel) as archive:
        names = archive.namelist()
    assert {name.partition("/")[0] for name in names} == {"tidegate", f"tidegate-{wheel.name.split('-')[1]}.dist-info"}
    assert {"tidegate/py.typed", "tidegate/sidecar/app.py", "tidegate/codec/frames.py"} <= set(names)
    assert {f"tidegate/sidecar/net/admin/page/page.{kind}" for kind in ("html", "css", "js")} <= set(names)


def test_an_application_keeps_its_own_config(wheel: Path, tmp_path: Path) -> None:
    """Covers a `config.py` in the working directory, and another installed package `config`."""
    site, application = tmp_path / "site", tmp_path / "application"
    (site / "config").mkdir(parents=True)
    (site / "config" / "__init__.py").write_text("NAME = 'installed'\n")
    application.mkdir()
    (application / "config.py").write_text(HOST)
    with zipfile.ZipFile(wheel) as archive:
        archive.extractall(site)
    program = (
        "import config, tidegate\n"
        "from tidegate.config.load import load_sidecar\n"
        f"load_sidecar({str(EXAMPLE)!r})\n"
        "print(config.NAME, tidegate.__file__, sep='\\n')"
    )
    for start, expected in ((application, "the application"), (tmp_path, "installed")):
        result = subprocess.run(
            [sys.executable, "-c", program],
            cwd=start,
            env={"PYTHONPATH": str(site)},
            capture_output=True,
            text=True,
            timeout=60,
            check=False,
        )
        assert result.stderr == ""
        assert result.stdout.splitlines() == [expected, str(site / "tidegate" / "__init__.py")]
