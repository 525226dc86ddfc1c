"""Markdown tables with a row for each load, a column for each route, and the sidecar's ratio with its target."""

import sys
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from tests.benchmarks.rounds import Figures
from tests.benchmarks.routes import SIDECAR


@dataclass(frozen=True, slots=True, kw_only=True)
class Target:
    """The target of the sidecar's ratio to another route.

    Attributes:
        against: the other route.
        ratio: None if there is no target.
        of: the route that is compared.
        at_most: the ratio is a cost, not a rate.
    """

    against: str
    ratio: float | None = None
    of: str = SIDECAR
    at_most: bool = False


def table(
    title: str,
    measured: Mapping[str, Mapping[str, Figures]],
    figure: Callable[[Figures], float],
    target: Target,
    form: str,
) -> str:
    """Returns a Markdown table of one figure. Cells without a value are empty."""
    names = list(next(iter(measured.values())))
    lines = [
        f"| {title} | {' | '.join(names)} | {target.of} / {target.against} | target |",
        f"|---|{'---|' * len(names)}---|---|",
    ]
    for load, of_load in measured.items():
        figures = {name: figure(found) for name, found in of_load.items()}
        cells = [format(value, form) if value else "" for value in figures.values()]
        lines.append(f"| {load} | {' | '.join(cells)} | {' | '.join(_compared(figures, target))} |")
    return "\n".join(lines)


def print_heading(*titles: str) -> None:
    """Begins a table whose rows are printed as they are measured."""
    sys.stdout.write(f"\n| {' | '.join(titles)} |\n|{'---|' * len(titles)}\n")


def print_row(*cells: str | float) -> None:
    """Prints a row, with numbers rounded to integers."""
    texts = (cell if isinstance(cell, str) else f"{cell:.0f}" for cell in cells)
    sys.stdout.write(f"| {' | '.join(texts)} |\n")
    sys.stdout.flush()


def verdict(value: float, wanted: float, *, at_most: bool) -> str:
    """Returns the target and whether it is met."""
    met = value <= wanted if at_most else value >= wanted
    return f"{'<=' if at_most else '>='} {wanted} {'met' if met else 'MISSED'}"


def _compared(figures: Mapping[str, float], target: Target) -> tuple[str, str]:
    other = figures.get(target.against, 0.0)
    if other <= 0:
        return "", ""
    ratio = figures[target.of] / other
    wanted = target.ratio
    return f"{ratio:.2f}", "" if wanted is None else verdict(ratio, wanted, at_most=target.at_most)
