"""Every test runs on each push or at night: the stages, the Makefile, `.ci/run` and the workflows leave none out."""

import re
from itertools import combinations
from pathlib import Path

import pytest
import yaml

from tests.support import stages
from tests.support.stages import CI, NIGHTLY, QUICK, SLOW, STAGES, stage_of

ROOT = Path(__file__).parents[2]


def recipe(target):
    return re.search(rf"^{target}:.*\n((?:\t.*\n)+)", (ROOT / "Makefile").read_text(), re.MULTILINE)[1]


def stages_of(target):
    return stages.parse_stages(re.search(r"--stages=(\S+)", recipe(target))[1])


@pytest.mark.parametrize(
    ("markers", "older_kafka", "stage"),
    [
        ("", False, QUICK),
        ("timeout", False, QUICK),
        ("ci", False, CI),
        ("ci kafka", False, CI),
        ("ci kafka", True, SLOW),
        ("kafka", False, SLOW),
        ("slow", False, SLOW),
        ("hypothesis", False, SLOW),
        ("ci kafka nightly", False, NIGHTLY),
    ],
)
def test_markers_decide_the_stage(markers, older_kafka, stage):
    assert stage_of(markers.split(), older_kafka=older_kafka) == stage


def test_a_push_runs_lint_and_the_first_two_stages():
    targets = re.findall(r"^stage (\S+)", (ROOT / ".ci/run").read_text(), re.MULTILINE)
    assert targets == ["lint", "test", "test-lowest", "test-ci"]
    assert (stages_of("test"), stages_of("test-ci")) == ({QUICK}, {CI})


def test_the_quick_and_the_slow_tests_are_all_but_the_nightly_ones():
    assert sorted([*stages_of("test"), *stages_of("test-slow"), NIGHTLY]) == sorted(STAGES)


def test_the_night_leaves_out_no_stage_and_no_part():
    assert "TIDEGATE_NIGHTLY=1" in recipe("nightly")
    assert not re.search(r"--stages|--ignore|--deselect| -[mk] ", recipe("nightly"))
    job = yaml.safe_load((ROOT / ".github/workflows/nightly.yaml").read_text())["jobs"]["test"]
    parts = job["strategy"]["matrix"]["part"]
    assert parts == list(range(1, len(parts) + 1))
    assert job["steps"][-1]["run"].endswith(f"make nightly PART=${{{{ matrix.part }}}}/{len(parts)}\n")


@pytest.mark.parametrize("count", [1, 3, 12])
def test_each_test_is_in_one_part_whatever_the_order(count):
    names = [f"test[{number}]" for number in range(10)]
    orders = [names[n:] + names[:n] for n in range(count)]
    parts = [stages.names_in(stages.parse_part(f"{n}/{count}"), order) for n, order in enumerate(orders, 1)]
    assert set().union(*parts) == set(names)
    assert all(one.isdisjoint(other) for one, other in combinations(parts, 2))


@pytest.mark.parametrize("text", ["0/3", "4/3", "3", "a/b"])
def test_a_part_that_does_not_exist_is_an_error(text):
    with pytest.raises(ValueError):  # noqa: PT011 - argparse words the message
        stages.parse_part(text)


@pytest.mark.parametrize(
    ("source", "is_imported"),
    [
        ("pytestmark = pytest.mark.slow", False),
        ("pytestmark = [pytest.mark.kafka, every_kafka]", False),
        ("@pytest.mark.slow", True),
        ("class TestPart:\n    pytestmark = pytest.mark.slow", True),
        ('pytestmark = pytest.mark.parametrize("n", [1, pytest.param(9, marks=pytest.mark.slow)])', True),
    ],
)
def test_the_quick_stage_skips_only_modules_without_a_quick_test(source, is_imported):
    assert stages.may_have_quick_tests(f"import pytest\n\n{source}\n") == is_imported


def test_no_test_is_in_a_file_that_pytest_does_not_collect():
    others = (path for path in (ROOT / "tests").rglob("*.py") if not path.name.startswith("test_"))
    ours = (path for path in others if "node_modules" not in path.parts)
    assert [path for path in ours if re.search(rb"^(async )?def test_", path.read_bytes(), re.MULTILINE)] == []
