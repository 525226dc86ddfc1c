"""The pauses between trials, and the wording of their faults."""

from tidegate.sidecar.core.cluster.new_connections import Fault, TrialSchedule, with_faults

FAULT = Fault(text="no token", cause="no token")


def after_needless_trials():
    schedule = TrialSchedule()
    for _ in range(10):
        schedule.succeeded(0)
    return schedule


def test_first_failure_is_repeated_soon():
    schedule = after_needless_trials()
    schedule.connection_failed(1)
    assert schedule.due_s == 30
    schedule.failed(FAULT, 30)
    assert schedule.due_s == 31


def test_quiet_time_resets_pause():
    schedule = after_needless_trials()
    schedule.connection_failed(100)
    schedule.succeeded(100)
    schedule.connection_failed(100)
    assert schedule.due_s == 101


def test_inconclusive_trial_keeps_fault():
    schedule = TrialSchedule()
    schedule.failed(FAULT, 0)
    schedule.inconclusive(1)
    schedule.connection_failed(2)
    assert (schedule.fault, schedule.due_s) == (FAULT, 31)


def test_no_cause_twice():
    assert with_faults(["broker 1: no token"], {3: FAULT, 2: FAULT}) == [
        "broker 1: no token; new connections to brokers 2, 3 fail for the same reason"
    ]


def test_many_brokers_are_counted():
    assert with_faults([], dict.fromkeys(range(150), FAULT)) == ["new connections to 150 brokers fail: no token"]
