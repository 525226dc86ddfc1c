"""Which bulk jobs are held to their end, and what the log advises."""

import pytest

from tests.unit.sidecar.core.routing.writes.job import Job
from tidegate.codec.software import Software
from tidegate.sidecar.core.routing.settings import Barrier


def advice(job):
    return [each.message for each in job.messages if each.subject == "bulk_job"]


@pytest.mark.logs("are acknowledged at once")
def test_each_bulk_job_of_java_is_reported():
    job = Job()
    assert job.held(100) == 10
    assert job.held(1, client_id="another") == 1
    job.pauses(5100)
    assert job.held(100) == 10
    first, message = advice(job)
    assert first != message, "the log drops repeated lines"
    assert job.talk.core.gate.barrier.bulk_jobs.count == 2
    assert all(words in message for words in ("'job'", "acknowledged at once", "already running", "tidegate wait"))


@pytest.mark.logs("Bulk provisioning is faster")
@pytest.mark.parametrize("software", [each for each in Software if each is not Software.JAVA])
def test_auto_holds_every_write_of_other_libraries_and_says_once_how_to_be_faster(software):
    job = Job(software=software)
    assert job.held(30) == 30
    (message,) = advice(job)
    assert all(words in message for words in ("metadata.max.idle.interval.ms=50", "without a sidecar", "tidegate wait"))
    assert "on_use" not in message
    assert job.talk.core.gate.barrier.bulk_jobs.count == 1


def test_a_wrapped_command_is_not_advised_to_wait_afterwards():
    job = Job()
    job.talk.core.gate.barrier.bulk_jobs.wraps_command = True
    job.held(12)
    (message,) = advice(job)
    assert "tidegate wait" not in message
    assert message.endswith("miss a change while the command runs")


def test_auto_holds_every_write_of_a_service_that_mostly_does_something_else():
    job = Job()
    assert job.held(60, pause_ms=2000) == 60
    assert job.held(100) <= 20, "until it runs a bulk job"


def test_effective_holds_every_write_and_suggests_no_weaker_barrier():
    job = Job(Barrier.EFFECTIVE)
    assert job.held(30) == 30
    (message,) = advice(job)
    assert "metadata.max.idle.interval.ms=50" in message
    assert not any(words in message for words in ("on_use", "without a sidecar"))
