"""Compiles the modules that `tidegate/builds.py` names, if there is a C compiler; the rest is in pyproject.toml."""

import os
import runpy
import shutil
from importlib.util import find_spec
from pathlib import Path

from setuptools import Extension, setup
from setuptools.command.build_ext import build_ext
from setuptools.command.build_py import build_py

BUILDS = runpy.run_path("tidegate/builds.py")
BINARIES = BUILDS["binary_names"](Path)
DIRECTIVES = {
    "language_level": 3,
    # The types are in the .pxd files.
    "annotation_typing": False,
    "auto_pickle": False,
    # Methods are plain C functions, which the event loop calls fastest.
    "binding": False,
    "always_allow_keywords": False,
    # Hostile bytes must raise an exception at worst, as in Python.
    "boundscheck": True,
    "nonecheck": True,
    "overflowcheck": True,
}


def source_of(module: str) -> Path:
    """Returns the source file of a module in the repository."""
    return Path(*module.split(".")[1:]).with_suffix(".py")


class CopyAnew(build_py):
    """pip builds in the clone, whose build/ would otherwise bring modules of an earlier version into an upgrade."""

    def run(self) -> None:
        shutil.rmtree(Path(self.build_lib, "tidegate"), ignore_errors=True)
        super().run()


class Compile(build_ext):
    """Translates to C first, and removes the binaries of other sources."""

    def run(self) -> None:
        from Cython.Build import cythonize

        # Cython finds declarations by the names of their packages, which the folders here do not have.
        tree = Path(self.build_temp, "cython")
        for extension, (module, binary) in zip(self.extensions, BINARIES.items(), strict=True):
            copy = tree / "tidegate" / source_of(module)
            copy.parent.mkdir(parents=True, exist_ok=True)
            # Without these files, Cython would prefer the declarations of an installed older version.
            for package in copy.relative_to(tree).parents[:-1]:
                (tree / package / "__init__.py").touch()
            for suffix in (".py", ".pxd"):
                shutil.copy(source_of(module).with_suffix(suffix), copy.parent)
            named = Extension(module, [str(copy)])
            (translated,) = cythonize([named], include_path=[str(tree)], compiler_directives=DIRECTIVES, quiet=True)
            extension.sources = translated.sources
            for former in Path(self.get_ext_fullpath(extension.name)).parent.glob(f"{binary.rpartition('_')[0]}_*.so"):
                if not former.name.startswith(binary):
                    former.unlink()
        self.parallel = True
        super().run()


EXTENSIONS = [
    Extension(f"tidegate.{binary}", [str(source_of(module))], extra_compile_args=["-O2", "-g0"], optional=True)
    for module, binary in BINARIES.items()
]

if os.environ.get(BUILDS["INTERPRETED"]) or find_spec("Cython") is None:
    setup(cmdclass={"build_py": CopyAnew})
else:
    setup(ext_modules=EXTENSIONS, cmdclass={"build_py": CopyAnew, "build_ext": Compile})
