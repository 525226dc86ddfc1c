"""A write's states: the table, its one owner, and what clients see in each state."""

import ast
import re
from pathlib import Path

import pytest

from tests.unit.sidecar.core.conversation import quorum
from tests.unit.sidecar.core.routing.writes.steps import ORDERS, PRODUCE, patient, writes
from tidegate.sidecar.core.exchanges.events import ProgramEnded
from tidegate.sidecar.core.routing.settings import Barrier
from tidegate.sidecar.core.routing.writes import lifecycle
from tidegate.sidecar.core.routing.writes.write import State

ROUTING = Path(lifecycle.__file__).parents[1]


def test_the_docstring_has_the_table():
    rows = re.findall(r"^\| `(\w+)` +\|.*\|(.*)\|$", lifecycle.__doc__, re.MULTILINE)
    documented = {State[name]: {State[each] for each in following.split()} for name, following in rows}
    assert documented == {state: lifecycle.TRANSITIONS.get(state, set()) for state in State}


def test_no_other_module_changes_a_writes_state_or_the_lists():
    changes = {
        (path.name, ast.unparse(node))
        for path in ROUTING.rglob("*.py")
        for node in ast.walk(ast.parse(path.read_text(encoding="utf-8")))
        if isinstance(node, ast.Attribute) and path.name != "lifecycle.py"
        if (isinstance(node.ctx, ast.Store) and node.attr in ("state", "expired"))
        or (ast.unparse(node.value).endswith("lifecycle.pending") and hasattr(list, node.attr))
    }
    assert changes == {("write.py", "self.state")}


def test_an_illegal_transition_is_refused():
    talk = patient()
    writes(talk, talk.client(1))
    barrier = talk.core.gate.barrier
    (held,) = barrier.writes.values()
    with pytest.raises(AssertionError, match=r"from State\.HELD to State\.HELD"):
        barrier.lifecycle.hold(held.write)


def waiting(talk):
    """Returns whether a first produce waits for the write, and whether the sidecar's exit does."""
    first_use = talk.uses(talk.client(2), PRODUCE, ORDERS) is not None
    talk(ProgramEnded(is_strict=True))
    return first_use, talk.core.gate.final_wait.is_waiting


@pytest.mark.parametrize(
    ("offset", "after_ms", "expected"),
    [
        pytest.param(10, 0, (True, True), id="pending"),
        pytest.param(10, 3000, (False, True), id="expired"),
        pytest.param(13, 300, (False, False), id="confirmed"),
    ],
)
def test_who_waits_after_the_response(offset, after_ms, expected):
    talk = patient(Barrier.ON_USE)
    assert "deliver" in writes(talk, talk.client(1))
    talk.head(quorum(12))
    for node_id in (1, 2):
        talk.probe_soon(node_id)
        talk.shows(node_id, min(offset, 12))
        talk.probe_soon(node_id)
        talk.shows(node_id, offset)
    talk.wait(after_ms)
    assert waiting(talk) == expected
