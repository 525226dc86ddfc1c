"""The folder of one sample: a copy of the repository with the mutants in it, and what is known of them so far."""

import ast
import json
import math
import shutil
import subprocess
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from tests.mutants.operators import Mutant, mutants_of, with_switches

PACKAGES: Final = ("core", "net")
DEAD: Final = frozenset({"failed", "hung"})
Row = Mapping[str, Any]


class Sample:
    """Results are appended as they come, so a run can be interrupted at any time.

    Attributes:
        tree: the copy.
        mutants: name, operator, place and change of each.
        population: how many there were to draw from.
        tests: arguments for pytest.
    """

    def __init__(self, folder: Path) -> None:
        self.folder, self.tree = folder, folder / "tree"
        drawn = json.loads((folder / "sample.json").read_text(encoding="utf-8"))
        self.mutants, self.population, self.tests = drawn["mutants"], drawn["population"], drawn["tests"]

    def baseline(self) -> dict[str, Row]:
        """Returns by test how it has ended without a mutant."""
        return {row["test"]: row for row in self._read("baseline.jsonl")}

    def verdicts(self) -> dict[str, Row]:
        """Returns the latest by mutant."""
        return {row["name"]: row for row in self._read("verdicts.jsonl")}

    def add_to_baseline(self, rows: Iterable[Row]) -> None:
        self._append("baseline.jsonl", rows)

    def add_verdict(self, row: Row) -> None:
        self._append("verdicts.jsonl", [row])

    def dead_share(self) -> float:
        """Returns the share of the whole sample that has died."""
        return sum(row["result"] in DEAD for row in self.verdicts().values()) / len(self.mutants)

    def report(self) -> str:
        """Returns the survivors and the figures."""
        verdicts = self.verdicts()
        tried = [(mutant, verdicts[mutant["name"]]) for mutant in self.mutants if mutant["name"] in verdicts]
        lines = sorted(line_of(mutant, verdict) for mutant, verdict in tried if verdict["result"] not in DEAD)
        lines += [f"does not count: {test}" for test, row in self.baseline().items() if row["result"] in DEAD]
        groups: dict[str, list[bool]] = {}
        for mutant, verdict in tried:
            for group in (f"sidecar/{mutant['name'].partition('.')[0]}", mutant["operator"], "total"):
                groups.setdefault(group, []).append(verdict["result"] in DEAD)
        for group in sorted(groups, key=lambda group: (group == "total", "/" in group, group)):
            lines.append(f"{group:14}{sum(groups[group]):4} of {len(groups[group]):3} died")
        results = Counter(verdict["result"] for _, verdict in tried)
        lines.append(", ".join(f"{count} {result}" for result, count in sorted(results.items())))
        if tried:
            share = sum(groups["total"]) / len(tried)
            error = 1.96 * math.sqrt(share * (1 - share) / len(tried))
            lines.append(f"{share:.1%} ± {error:.1%} died; {len(tried)} of {self.population} mutants were tried")
        return "\n".join(lines)

    def _read(self, name: str) -> list[Row]:
        file = self.folder / name
        # What follows the last line break is still being written.
        return list(map(json.loads, file.read_text(encoding="utf-8").split("\n")[:-1])) if file.exists() else []

    def _append(self, name: str, rows: Iterable[Row]) -> None:
        with (self.folder / name).open("ab", buffering=0) as file:
            file.write("".join(json.dumps(row) + "\n" for row in rows).encode())


def create(root: Path, folder: Path, choose: Callable[[list[Mutant]], list[Mutant]], tests: Sequence[str]) -> None:
    """Copies the repository as it is now, and writes the chosen mutants into the copy."""
    shutil.rmtree(folder, ignore_errors=True)
    listing = ("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard")
    for name in subprocess.check_output(listing, cwd=root, text=True).split("\0")[:-1]:
        if (root / name).exists():
            (folder / "tree" / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(root / name, folder / "tree" / name, follow_symlinks=False)
    sidecar = folder / "tree" / "sidecar"
    files = sorted(file.relative_to(sidecar) for package in PACKAGES for file in (sidecar / package).rglob("*.py"))
    trees = {file: ast.parse((sidecar / file).read_bytes()) for file in files}
    file_of = {each: file for file in files for each in mutants_of(".".join(file.with_suffix("").parts), trees[file])}
    chosen = choose(list(file_of))
    rows = [
        {
            "name": mutant.name,
            "operator": mutant.operator,
            "place": f"sidecar/{file_of[mutant]}:{mutant.original.lineno}",
            "change": str(mutant),
        }
        for mutant in chosen
    ]
    for file, tree in trees.items():
        source = (sidecar / file).read_text(encoding="utf-8")
        if any(file_of[mutant] == file or (mutant.defines and mutant.defines in source) for mutant in chosen):
            (sidecar / file).write_text(with_switches(tree, chosen), encoding="utf-8")
    drawn = {"mutants": rows, "population": len(file_of), "tests": list(tests)}
    (folder / "sample.json").write_text(json.dumps(drawn, indent=1), encoding="utf-8")


def line_of(mutant: Row, verdict: Row) -> str:
    """Returns a verdict as text."""
    why = verdict.get("test") or f"{verdict['tried']} of {verdict['of']} tests"
    return f"{verdict['result']:9} {mutant['place']} {mutant['name']} ({why})\n          {mutant['change']}"
