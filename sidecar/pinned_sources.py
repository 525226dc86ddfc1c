"""Keeps a running sidecar on its own version while `pip install` replaces its files.

Some modules are imported only when a reload first needs them, and a module of the next version may not fit the running
one. Importing everything at the start would load libraries for key stores, HTTP and AWS that few sidecars use. So the
sources of the remaining modules are kept in memory instead, and later imports take them from there.
"""

import sys
from collections.abc import Iterable, Sequence
from importlib.machinery import ModuleSpec, SourceFileLoader
from importlib.util import spec_from_file_location
from pathlib import Path
from types import CodeType, ModuleType


def pin(packages: Iterable[ModuleType]) -> None:
    """Makes later imports from these packages independent of their files."""
    loaders = {}
    for package in packages:
        folder = Path(package.__path__[0])
        for file in folder.rglob("*.py"):
            parts = file.relative_to(folder).with_suffix("").parts
            name = ".".join((package.__name__, *parts)).removesuffix(".__init__")
            if name not in sys.modules and all(map(str.isidentifier, parts)):
                loaders[name] = _PinnedLoader(name, file)
    sys.meta_path.insert(0, _PinnedFinder(loaders))


class _PinnedLoader(SourceFileLoader):
    def __init__(self, name: str, file: Path) -> None:
        super().__init__(name, str(file))
        self._source = file.read_bytes()

    def get_code(self, fullname: str) -> CodeType:
        return self.source_to_code(self._source, self.path)


class _PinnedFinder:
    def __init__(self, loaders: dict[str, _PinnedLoader]) -> None:
        self._loaders = loaders

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        loader = self._loaders.get(name)
        return None if loader is None else spec_from_file_location(name, loader.path, loader=loader)
