"""The tests of faults rely on `go_on` to show that a client still works after each fault."""

import sys

import pytest

from tests.support.steady_work import SteadyWork, go_on, start_program


def client(script):
    return SteadyWork(start_program(sys.executable, "-I", "-S", "-u", "-c", script))


def test_progress_before_a_fault_is_none_after_it():
    with client("print('progress 100'); print('progress 200')") as work:
        work.reach(100)
        with pytest.raises(AssertionError, match="ended or hung"):
            work.finish()
        with pytest.raises(AssertionError, match="ended or hung after 200 records"):
            go_on(work, records=100)


def test_the_report_follows_the_end_of_input():
    with client("import sys; print('progress 100'); sys.stdin.read(); print('{\"lost\": 0}')") as work:
        work.reach(100)
        assert work.finish() == {"lost": 0}
