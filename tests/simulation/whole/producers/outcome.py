"""What has become of one twin, from its own view and from the broker's log. Knows nothing of the sidecar."""

import itertools
from collections import Counter
from typing import NamedTuple

from tests.simulation.whole.producers.producer import SUCCESSOR


class Wait(NamedTuple):
    """A time in which a producer has waited for a response."""

    since_s: float
    until_s: float

    @property
    def length_s(self):
        return self.until_s - self.since_s


def awaited(twin):
    """Returns the attempts that have a response, unless their connection ends first."""
    return [each for each in twin.attempts if twin.plan.acks or not each.is_record]


def silences(twin):
    """Yields the times without any response, each with the time since which a record was waiting too, if any was."""
    attempts = awaited(twin)
    responded_s = 0.0
    for index, attempt in enumerate(attempts):
        since_s = max(attempt.sent_s, responded_s)
        responded_s = attempt.ended_s
        record = next(records_in_flight(attempts[index:], attempt.ended_s), None)
        yield Wait(since_s, attempt.ended_s), record and Wait(max(since_s, record.sent_s), attempt.ended_s)


def records_in_flight(attempts, before_s):
    sent = itertools.takewhile(lambda each: each.sent_s < before_s, attempts)
    return (each for each in sent if each.is_record)


def acknowledgements(twin):
    """Returns how long each record has waited."""
    return [Wait(each.sent_s, each.ended_s) for each in awaited(twin) if each.is_record]


def appended(twin):
    """Returns the numbers of the producer's records in the log, in order, and without its successor's."""
    return [number for _, number in twin.log if number != SUCCESSOR.number]


def acknowledged(twin):
    return {each.request.number for each in twin.attempts if each.is_record and each.is_answered}


def written_s(twin):
    """Returns by its number when each record was first in the producer's kernel."""
    return {each.request.number: each.written_s for each in reversed(twin.attempts) if each.is_record}


def duplicates(twin):
    return sum(count - 1 for count in Counter(appended(twin)).values())


def behind_successor(twin):
    """Returns the numbers of the records that could replace the successor's acknowledged value."""
    numbers = [number for _, number in twin.log]
    return numbers[numbers.index(SUCCESSOR.number) + 1 :] if SUCCESSOR.number in numbers else []
