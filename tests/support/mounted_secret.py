"""Writes files as the kubelet writes the keys of Secrets: links that lead through `..data`, which is swapped."""

import shutil
import tempfile
from collections.abc import Mapping
from pathlib import Path


def mount(folder: Path, files: Mapping[str, Path]) -> None:
    """Makes copies of these files, by their new names, the whole content of the folder."""
    folder.mkdir(exist_ok=True)
    version = Path(tempfile.mkdtemp(prefix="..", dir=folder))
    for name, file in files.items():
        shutil.copy(file, version / name)
    (folder / "..data_tmp").symlink_to(version.name)
    (folder / "..data_tmp").replace(folder / "..data")
    present = {file.name for file in folder.glob("[!.]*")}
    for name in files.keys() - present:
        (folder / name).symlink_to(f"..data/{name}")
    for name in present - files.keys():
        (folder / name).unlink()
