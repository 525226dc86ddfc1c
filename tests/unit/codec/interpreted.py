"""Loads a compiled module from its source."""

import sys
from functools import cache
from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path
from unittest.mock import patch

from tidegate.codec import skipping


def from_source(name):
    spec = spec_from_file_location(name, Path(skipping.__file__).with_name(f"{name}.py"))
    module = module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


@cache
def interpreted(*, bulk):
    skipper = from_source("skipper")
    skipper.COMPILED = not bulk
    with patch.dict(sys.modules, {"tidegate.codec.skipper": skipper}):
        return from_source("skipping")
