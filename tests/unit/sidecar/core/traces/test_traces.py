"""The traces say what the core does, and each of them notices a bug in the rule that it shows."""

from pathlib import Path

import pytest

from tests.simulation import barrier_bugs, use_bugs  # noqa: F401 - register
from tests.simulation.bugs import BUGS
from tests.unit.sidecar.core.traces.replay import ACTION, TRACES, replayed, rewritten, steps_in

HERE = Path(__file__).parent

PLANTED = [
    (
        "read-your-writes",
        "a head probe in flight resolves a promise that was made later",
        "A sends Metadata",
        "forward A's Metadata to broker 1",
    ),
    (
        "monotonic-read",
        "a session's offset is dropped once one broker has caught up",
        "B sends Metadata",
        "forward B's Metadata to broker 2",
    ),
    (
        "stamped-read",
        "a broker that refuses a read keeps its known positions",
        "broker 1 responds to B with STALE_METADATA",
        "route B's Metadata to broker 1, stamped with 14",
    ),
    (
        "held-write",
        "the response to a write waits for one broker only",
        "broker 1 lists orders, with leader 2",
        "deliver the response to A",
    ),
    (
        "given-up-broker",
        "a held write is never recorded in its session",
        "B sends Metadata",
        "forward B's Metadata to broker 2",
    ),
    (
        "restarted-broker",
        "a position is kept across a restart of its broker",
        "broker 1 reports position 8",
        "forward B's Metadata to broker 2",
    ),
    (
        "deposed-leader",
        "a deposed leader is accepted until a later epoch is seen",
        "the controller of epoch 5 reports head 10; its followers last fetched 2500 ms ago",
        "forward A's Metadata to broker 1",
    ),
    (
        "delayed-fetch",
        "a fetch counts as soon as it arrives",
        "the controller of epoch 5 reports head 10; its followers last fetched 50 ms ago",
        "forward A's Metadata to broker 1",
    ),
    (
        "first-use-after-bulk-job",
        "a first use does not wait",
        "B sends OffsetCommit for orders",
        "forward B's OffsetCommit to broker 2",
    ),
]
"""A trace, a bug of the simulation, and the event after which the bug causes a harmful action, with that action."""


@pytest.mark.parametrize("path", TRACES, ids=lambda path: path.stem)
def test_trace_is_true(path):
    text = path.read_text(encoding="utf-8")
    assert rewritten(text) == text


@pytest.mark.parametrize(("name", "title", "event", "harm"), PLANTED, ids=[row[0] for row in PLANTED])
def test_planted_bug_trips_the_trace(name, title, event, harm, monkeypatch):
    text = (HERE / f"{name}.txt").read_text(encoding="utf-8")
    (bug,) = (each for each in BUGS if each.title == title)
    bug.bring_back(monkeypatch)
    # Stops at the harm, because the later events may no longer fit.
    assert any(
        found.line == event and ACTION + harm in set(found.results) - set(written.results)
        for written, found in zip(steps_in(text), replayed(text), strict=True)
    )


def test_every_trace_has_a_bug():
    assert {row[0] for row in PLANTED} == {path.stem for path in TRACES}


def test_rewriting_replaces_only_the_results():
    text = (HERE / "held-write.txt").read_text(encoding="utf-8")
    wrong = "".join(f"{step.line}\n{ACTION}something else\n" for step in steps_in(text))
    assert rewritten(wrong) == text


@pytest.mark.parametrize(
    ("event", "error"),
    [("A flies", "no such event"), ("the controller reports head 11", "no probe of the head is in flight")],
)
def test_impossible_event_is_refused(event, error):
    with pytest.raises(AssertionError, match=error):
        rewritten(f"given 2 brokers at offset 10, and client A at broker 1\n{event}")
