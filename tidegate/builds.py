"""One source, two builds: imports the relay and the search of listings compiled if they were, else as Python.

The name of a binary has the digest of all the sources that are compiled, so Python does not find it by itself, and an
edited source runs as it is until it is compiled again. ``setup.py`` runs this file too, so it imports nothing of ours.
"""

import hashlib
import os
import sys
from collections.abc import Callable, Sequence
from functools import cache
from importlib.machinery import EXTENSION_SUFFIXES, ModuleSpec
from importlib.util import find_spec, spec_from_file_location
from pathlib import Path
from types import ModuleType
from typing import Final

MODULES: Final = (
    "tidegate.codec.skipper",
    "tidegate.codec.topic_cursor",
    "tidegate.sidecar.core.cluster.checks.topic_matching",
    "tidegate.sidecar.core.cluster.load",
    "tidegate.sidecar.net.traffic",
    "tidegate.sidecar.net.side",
    "tidegate.sidecar.net.relay",
)
INTERPRETED: Final = "TIDEGATE_INTERPRETED"
"""With this variable set, nothing is compiled, and nothing compiled is run."""


def binary_names(folder_of: Callable[[str], Path]) -> dict[str, str]:
    """Returns by module the name of its binary in the package `tidegate`, without a suffix.

    Args:
        folder_of: finds a package such as ``codec``.
    """
    digest = hashlib.sha256()
    for module in MODULES:
        _, package, *rest = module.split(".")
        for suffix in (".py", ".pxd"):
            digest.update(folder_of(package).joinpath(*rest).with_suffix(suffix).read_bytes())
    return {module: f"_{module.rpartition('.')[2]}_{digest.hexdigest()[:16]}" for module in MODULES}


def running_build() -> str:
    """Returns ``compiled`` or ``interpreted``."""
    return "compiled" if _binaries() else "interpreted"


def prefer_binaries() -> None:
    """Lets imports of the `MODULES` find their binaries."""
    sys.meta_path.insert(0, _Finder())


class _Finder:
    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        return spec_from_file_location(name, _binaries()[name]) if name in MODULES and _binaries() else None


@cache
def _binaries() -> dict[str, Path]:
    """Returns all binaries or none, because one calls the C functions of the other."""
    if os.environ.get(INTERPRETED):
        return {}
    try:
        names = binary_names(_installed_folder)
    except OSError:
        return {}  # Packed without sources, or into an archive.
    files = {module: Path(__file__).with_name(name + EXTENSION_SUFFIXES[0]) for module, name in names.items()}
    return files if all(file.exists() for file in files.values()) else {}


def _installed_folder(package: str) -> Path:
    spec = find_spec(f"tidegate.{package}")
    if spec is None or spec.origin is None:
        raise FileNotFoundError(package)
    return Path(spec.origin).parent
