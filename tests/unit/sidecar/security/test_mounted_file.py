"""A file that is mounted alone keeps its old content when the host replaces it, and the log says so."""

import os
from pathlib import Path
from types import SimpleNamespace

import pytest

from tidegate.config.load import load_sidecar
from tidegate.sidecar.net.admin.counters import Counters
from tidegate.sidecar.reloading import Reloader

pytestmark = pytest.mark.row("6.2")

CONFIG = "cluster: {bootstrap_servers: ['localhost:9092']}"


def reloader_of(file):
    return Reloader(SimpleNamespace(config=load_sidecar(file), reconfigure=lambda *_: None), file, Counters())


def warnings(caplog):
    return [record.getMessage() for record in caplog.records if record.levelname == "WARNING"]


@pytest.mark.logs("is mounted as a single file")
async def test_a_warning_when_it_is_replaced_and_at_each_reload(tmp_path, monkeypatch, caplog):
    file, new = tmp_path / "sidecar.yaml", tmp_path / "new"
    file.write_text(CONFIG)
    new.write_text(CONFIG)
    reloader = reloader_of(file)
    with file.open() as mounted:
        # Mounting needs privileges; an open descriptor keeps the old file in the same way.
        stat = Path.stat
        monkeypatch.setattr(
            Path, "stat", lambda it, **how: os.fstat(mounted.fileno()) if it == file else stat(it, **how)
        )
        await reloader.check_files()
        assert warnings(caplog) == []
        new.replace(file)
        for _ in range(3):
            await reloader.check_files()
        (warning,) = warnings(caplog)
        assert warning.startswith(f"{file} is mounted as a single file")
        assert "mount the file's folder" in warning
        await reloader.reload("SIGHUP")
        assert warnings(caplog) == [warning, warning]


async def test_no_warning_for_a_file_that_is_replaced_in_its_folder(tmp_path, caplog):
    file, new = tmp_path / "sidecar.yaml", tmp_path / "new"
    file.write_text(CONFIG)
    new.write_text(CONFIG)
    reloader = reloader_of(file)
    new.replace(file)
    await reloader.check_files()
    await reloader.reload("SIGHUP")
    assert warnings(caplog) == []
