"""The fields of a `Bound`, and the state of a read, have one owner each, so their invariants can be checked there."""

import ast
from dataclasses import fields
from pathlib import Path

import pytest

from tidegate.sidecar.core.sessions.bounds import Bound, BoundReport

SIDECAR = Path(__file__).parents[2] / "sidecar"
FIELDS = {field.name for field in (*fields(Bound), *fields(BoundReport))}
NO_BOUNDS = {"self", "request", "held"}
"""Objects with fields of the same names, such as `Request.effective` and `HeldRead.why`."""
MUTATORS = {"clear", "pop", "popitem", "setdefault", "update"}


def changed_by(node):
    """Returns the expression that a node assigns, deletes or changes in place, if any."""
    if isinstance(node, ast.Attribute) and node.attr in MUTATORS:
        return node.value
    if isinstance(node, ast.Attribute | ast.Subscript) and not isinstance(node.ctx, ast.Load):
        return node.value if isinstance(node, ast.Subscript) else node
    return None


def changed_fields(source):
    """Goes by the names of the fields, because a bound can be in a variable of any name."""
    targets = (changed_by(node) for node in ast.walk(ast.parse(source)))
    return [
        ast.unparse(target)
        for target in targets
        if isinstance(target, ast.Attribute) and target.attr in FIELDS and ast.unparse(target.value) not in NO_BOUNDS
    ]


def test_no_other_module_changes_a_bound():
    paths = [path for path in (SIDECAR / "core").rglob("*.py") if path.name != "bounds.py"]
    paths += [path for path in (SIDECAR / "net").rglob("*.py") if "bound." in path.read_text(encoding="utf-8")]
    changed = {path.name: found for path in paths if (found := changed_fields(path.read_text(encoding="utf-8")))}
    assert changed == {}


@pytest.mark.parametrize(
    "source",
    ["former.visible = 1", "self.bound.applied_for_all_reads -= 1", "del bound.brokers[1]", "bound.brokers.clear()"],
)
def test_each_form_is_found(source):
    assert changed_fields(source)


def test_a_bound_does_not_share_a_callers_dict():
    bound, exempt = Bound(), {1: 0}
    held = bound.capture()
    bound.exempt_from_effect(exempt)
    exempt[2] = 0
    assert bound.in_effect_on == held.in_effect_on == {1: 0}


READ_STATE = {"bound", "session_bound", "stalled", "pinned", "is_refresh", "eligible_ms", "rejection"}
NO_EXCHANGES = {"self", "request", "held", "route", "progress", "topic", "merged"}
"""Objects with fields of the same names, such as `HeldRead.bound` and `Request.pinned`."""


def test_only_exchange_changes_a_reads_state():
    changed = {
        (path.name, ast.unparse(target))
        for path in SIDECAR.rglob("*.py")
        for target in ast.walk(ast.parse(path.read_text(encoding="utf-8")))
        if isinstance(target, ast.Attribute) and isinstance(target.ctx, ast.Store) and target.attr in READ_STATE
        if ast.unparse(target.value) not in NO_EXCHANGES
    }
    assert changed == {("fast_path.py", "exchange.is_refresh")}
