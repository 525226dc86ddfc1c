"""The counts, verdicts and tables of the comparison of records."""

import pytest

from tests.comparison.records import run
from tests.comparison.records.cells import ACKS_0, ACKS_ALL, NO_TLS, TLS_LISTENER, TLS_TO_BROKERS, Cell, cells
from tests.comparison.records.counts import HARMS, Counts, excesses
from tests.comparison.records.events import EVENTS
from tests.comparison.records.run import Run, judge
from tests.comparison.records.table import findings, tables

FRANZ = Cell("franz-go", ACKS_ALL, NO_TLS)
JAVA = Cell("java", ACKS_ALL, NO_TLS)


def test_each_harm_is_counted_among_the_measured_records() -> None:
    counts = Counts.of(
        sent=range(2, 10),
        waited_s={0: 9.0, 1: 9.0, 2: 0.1, 3: 0.1, 4: 1.5, 5: 0.1, 6: 0.1, 7: 0.1},
        log=[1, 1, 2, 4, 3, 2, 4, 2, 7, 8],
        consumed={2, 3, 4},
        joins=1,
    )
    assert counts == Counts(
        sent=8, lost=2, duplicated=3, reordered=1, failed=2, unread=1, memberships_lost=1, pause_s=1.5
    )


@pytest.mark.parametrize(
    ("log", "harms"),
    [
        ([0, 1], {}),
        ([0, 1, 4, 5], {}),
        ([0, 1, 2, 3], {"aborted_read": 2}),
        ([0, 1, 2], {"aborted_read": 1, "torn": 1}),
        ([1], {"lost": 1, "torn": 1}),
        ([0, 1, 4, 4], {"duplicated": 1, "torn": 1}),
    ],
)
def test_atomicity_is_counted(log: list[int], harms: dict[str, int]) -> None:
    committed = range(2)
    aborted = range(2, 4)
    failed = range(4, 6)
    counts = Counts.of(
        sent=range(6),
        waited_s=dict.fromkeys([*committed, *aborted], 0.0),
        log=log,
        transactions=[committed, aborted, failed],
        aborted=aborted,
    )
    assert counts == Counts(sent=6, failed=2, **harms)


@pytest.mark.parametrize("harm", HARMS)
def test_one_harm_among_many_clients_counts_where_chance_has_no_part(harm: str) -> None:
    found = excesses([Counts()] * 4, [Counts(**{harm: 1}), Counts(), Counts(), Counts()], by_chance=())
    assert list(found.values()) == [f"{harm.replace('_', ' ')} 0 → 0.25"]


@pytest.mark.parametrize(
    ("harm", "direct", "sidecar", "worse"),
    [
        ("failed", [0], [4], False),
        ("failed", [0], [5], True),
        ("failed", [40], [64], False),
        ("failed", [40], [65], True),
        ("memberships_lost", [0], [1], True),
        ("memberships_lost", [0, 0, 0, 0], [1, 1, 0, 0], False),
        ("memberships_lost", [0, 1, 0, 0], [2, 2, 2, 3], True),
        ("aborted_read", [0], [1], True),
        ("torn", [0], [1], True),
        ("lost", [6, 6, 200], [200, 200, 200], False),
    ],
)
def test_the_margin_of_chance(harm: str, direct: list[int], sidecar: list[int], worse: bool) -> None:
    without, through = ([Counts(**{harm: count}) for count in route] for route in (direct, sidecar))
    assert any(excesses(without, through, by_chance=HARMS)) is worse


def test_a_cell_is_compared_with_the_direct_client_of_the_same_port_and_of_the_same_protocol() -> None:
    baselines = {cell.tls: [each.tls for each in cell.baselines if each.direct] for cell in cells(["java"], [ACKS_ALL])}
    assert baselines == {NO_TLS: [NO_TLS], TLS_TO_BROKERS: [TLS_TO_BROKERS], TLS_LISTENER: [NO_TLS, TLS_TO_BROKERS]}


@pytest.mark.parametrize(
    ("library", "mode", "tls"),
    [("kafkajs", ACKS_0, NO_TLS), ("kafkajs", ACKS_ALL, TLS_TO_BROKERS), ("java", ACKS_0, TLS_TO_BROKERS)],
)
def test_only_kafkajs_without_acks_has_a_plaintext_baseline(library, mode, tls):
    assert Cell(library, mode, TLS_TO_BROKERS).baselines == (Cell(library, mode, tls, direct=True),)


@pytest.mark.parametrize(("plain", "tls", "worse"), [(0, 0, True), (25, 0, False), (0, 25, False)])
def test_a_tls_listener_is_to_blame_for_what_neither_direct_client_suffers(plain, tls, worse):
    cell = Cell("java", ACKS_ALL, TLS_LISTENER)
    direct = {each: [Counts(lost=lost)] for each, lost in zip(cell.baselines, (plain, tls), strict=True)}
    assert bool(Run(counts={cell: [Counts(lost=25)], **direct}, failures=[]).excesses(EVENTS["all-stop"])) is worse


@pytest.mark.parametrize(
    ("pause_s", "found"), [(1.9, {}), (2.0, {JAVA: {"pause": "acknowledgements paused for 2.0 s"}})]
)
def test_ten_upgrades_limit_the_pause(pause_s: float, found: object) -> None:
    counts = {JAVA: [Counts(pause_s=pause_s)], JAVA.baselines[0]: [Counts()]}
    assert Run(counts=counts, failures=[]).excesses(EVENTS["ten-upgrades"]) == found


@pytest.mark.parametrize(
    ("library", "joins", "worse"), [("kafka-go", 1, False), ("kafka-go", 2, True), ("java", 1, True)]
)
@pytest.mark.parametrize("by_outage", [0, 1])
def test_only_kafka_go_may_join_again_after_an_upgrade_and_only_once(library, joins, worse, by_outage):
    cell = Cell(library, ACKS_ALL, NO_TLS)
    counts = {
        cell: [Counts(memberships_lost=by_outage + joins)],
        cell.baselines[0]: [Counts(memberships_lost=by_outage)],
    }
    assert bool(Run(counts=counts, failures=[]).excesses(EVENTS["upgrade"])) is worse


def test_a_cell_is_worse_if_it_is_so_again(monkeypatch: pytest.MonkeyPatch) -> None:
    unharmed = Counts(sent=100)
    baselines = {FRANZ.baselines[0]: [unharmed], JAVA.baselines[0]: [Counts(sent=100, duplicated=1)]}
    first = {FRANZ: [Counts(sent=100, failed=32, error="EOF")], JAVA: [Counts(sent=100, duplicated=9)]}
    again = {FRANZ: [Counts(failed=30), Counts(failed=40)], JAVA: [Counts(duplicated=2, failed=9), Counts(failed=9)]}
    runs = iter(Run(counts=baselines | counts, failures=[]) for counts in (first, again))
    monkeypatch.setattr(run, "run", lambda *_, **__: next(runs))
    verdict = judge(None, EVENTS["all-stop"], [FRANZ, JAVA])
    assert list(findings(verdict)) == [
        "fails",
        "franz-go, acks=all, TLS: none: failed 0 → 32; WORSE, again failed 0 → 35 (EOF)",
        "java, acks=all, TLS: none: duplicated 1 → 9; not again",
    ]
    rows = tables({"all-stop": verdict}).splitlines()
    assert "| all-stop | 2 | 200 | 0 → 0 | 1 → 9 | 0 → 0 | 0 → 32 | 0 → 0 | 0 → 0 | 0 → 0 | 0 → 0 | 1 |" in rows
    assert "| franz-go | 1 | 100 | 0 → 0 | 0 → 0 | 0 → 0 | 0 → 32 | 0 → 0 | 0 → 0 | 0 → 0 | 0 → 0 | 1 |" in rows
