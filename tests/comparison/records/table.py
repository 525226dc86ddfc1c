"""The verdicts as Markdown. Pure."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from tests.comparison.records.cells import LIBRARIES, Cell
from tests.comparison.records.counts import HARMS
from tests.comparison.records.run import Verdict

COLUMNS: Final = ("Cells", "Records", *(harm.replace("_", " ").capitalize() for harm in HARMS), "Cells worse")


def tables(verdicts: Mapping[str, Verdict]) -> str:
    """Returns the sums of the first runs, direct → through: a table by event, and one by library."""
    cells = [(name, cell) for name, verdict in verdicts.items() for cell in verdict.first.counts if not cell.direct]
    by_event = {name: [each for each in cells if each[0] == name] for name in verdicts}
    by_library = {name: [each for each in cells if each[1].library == name] for name in LIBRARIES}
    return "\n\n".join(
        "\n".join(_table(title, rows, verdicts)) for title, rows in (("Event", by_event), ("Library", by_library))
    )


def findings(verdict: Verdict) -> Iterator[str]:
    """Yields the verdict of an event, and a line for each failure and each suspect cell."""
    yield "fails" if verdict.worse or verdict.failures else "holds"
    yield from verdict.failures
    for cell, harms in verdict.suspects.items():
        again = f"WORSE, again {', '.join(verdict.worse[cell].values())}" if cell in verdict.worse else "not again"
        error = verdict.first.counts[cell][0].error
        yield f"{cell}: {', '.join(harms.values())}; {again}" + (f" ({error})" if error else "")


def _table(
    title: str, rows: Mapping[str, Sequence[tuple[str, Cell]]], verdicts: Mapping[str, Verdict]
) -> Iterator[str]:
    yield f"| {' | '.join((title, *COLUMNS))} |"
    yield f"|---|{'--:|' * len(COLUMNS)}"
    for label, cells in rows.items():
        if not cells:
            continue
        direct = [verdicts[name].first.counts[cell.baselines[0]][0] for name, cell in cells]
        through = [verdicts[name].first.counts[cell][0] for name, cell in cells]
        sums = [
            " → ".join(str(sum(getattr(each, harm) for each in route)) for route in (direct, through)) for harm in HARMS
        ]
        worse = sum(cell in verdicts[name].worse for name, cell in cells)
        yield f"| {label} | {len(cells)} | {sum(each.sent for each in through)} | {' | '.join(sums)} | {worse} |"
