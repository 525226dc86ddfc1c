"""Each mutant is the change that its text says, and the copy behaves like the original while none is on."""

import ast

import pytest

from tests.mutants import switch
from tests.mutants.operators import drawn, mutants_of, with_switches

SOURCE = '''
"""A module."""
from __future__ import annotations
LIMIT: int | None = 2
def admit(queue: list[int] | None, size: int) -> bool:
    """A function."""
    assert size >= 0
    if queue and size < LIMIT:
        queue.append(size + size)
    return not queue
'''
RESULTS = {
    "2  ->  3": [(False, [0, 2]), (False, [0, 4]), (True, [])],
    "queue and size < LIMIT  ->  queue or size < LIMIT": [(False, [0, 2]), (False, [0, 4]), (False, [2])],
    "queue and size < LIMIT  ->  not (queue and size < LIMIT)": [(False, [0]), (False, [0, 4]), (False, [2])],
    "size < LIMIT  ->  size <= LIMIT": [(False, [0, 2]), (False, [0, 4]), (True, [])],
    "queue.append(size + size)  ->  pass": [(False, [0]), (False, [0]), (True, [])],
    "size + size  ->  size - size": [(False, [0, 0]), (False, [0]), (True, [])],
    "return not queue  ->  return not not queue": [(True, [0, 2]), (True, [0]), (False, [])],
    "not queue  ->  bool(queue)": [(True, [0, 2]), (True, [0]), (False, [])],
}


@pytest.fixture(autouse=True)
def switch_is_restored(monkeypatch):
    monkeypatch.setattr(switch, "_on", None)
    monkeypatch.setattr(switch, "_notes", None)
    monkeypatch.setattr("os.environ", {})
    yield
    switch.note_in("")


def imported(on=None):
    tree, module = ast.parse(SOURCE), {}
    mutants = mutants_of("m", tree)
    names = {str(mutant): mutant.name for mutant in mutants}
    switch.turn_on(names[on] if on else "")
    exec(with_switches(tree, mutants), module)  # noqa: S102 - the source is above
    return module["admit"], names


def results(admit):
    return [(admit(queue, size), queue) for queue, size in (([0], 1), ([0], 2), ([], 1))]


def test_texts_types_and_assertions_are_not_mutated():
    assert imported()[1].keys() == RESULTS.keys()


def test_only_a_return_that_skips_something_is_left_out():
    source = "def find(wanted):\n    if wanted:\n        return None\n    print()\n    return None"
    mutants = mutants_of("m", ast.parse(source))
    assert [mutant.original.lineno for mutant in mutants if str(mutant) == "return None  ->  pass"] == [3]


def test_without_a_mutant_the_copy_behaves_like_the_original():
    assert results(imported()[0]) == [(False, [0, 2]), (False, [0]), (True, [])]


@pytest.mark.parametrize("change", RESULTS)
def test_a_mutant_makes_its_change_and_no_other(change):
    assert results(imported(change)[0]) == RESULTS[change]


def test_a_test_reaches_what_it_evaluates_and_the_constants_that_it_reads(tmp_path):
    admit, names = imported()
    switch.note_in(str(tmp_path / "reached"))
    admit([0], 2)
    unreached = {change for change, name in names.items() if name not in (tmp_path / "reached").read_text()}
    assert unreached == {"queue.append(size + size)  ->  pass", "size + size  ->  size - size"}


def test_a_seed_draws_the_same_mutants_after_an_edit_elsewhere_and_another_seed_others():
    def names(source, seed):
        return [mutant.name for mutant in drawn(mutants_of("m", ast.parse(source)), seed, 4)]

    assert names(SOURCE, 1) == names(SOURCE.replace("def admit", "import os\ndef admit"), 1) != names(SOURCE, 2)
