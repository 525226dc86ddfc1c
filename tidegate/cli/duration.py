"""Defines the type of options that take a duration, such as `--timeout`."""

from __future__ import annotations

import re
from typing import Any, Final

import click

_UNIT_S: Final = {"ms": 0.001, "s": 1.0, "m": 60.0, "": 1.0}


class Duration(click.ParamType):  # type: ignore[type-arg]  # generic only from click 8.4
    """The click parameter type for a duration, such as `30s`, `500ms` or `2m`. A number without a unit means
    seconds.
    """

    name = "DURATION"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> float:
        parts = re.fullmatch(r"(\d{1,9}(?:\.\d{1,3})?)(ms|s|m|)", str(value))
        if parts is None or not float(parts[1]):
            self.fail("must be a duration above 0, such as 30s, 500ms or 2m", param, ctx)
        return float(parts[1]) * _UNIT_S[parts[2]]
