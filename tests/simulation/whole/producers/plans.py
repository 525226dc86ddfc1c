"""What a producer does in a seed. Both twins follow the same plan."""

import math
from dataclasses import dataclass
from typing import NamedTuple

from tests.simulation.whole.logins import PLAIN, SCRAM

TOPIC = "records"
"""Every read names this topic. A stranger keeps adding partitions, so their number shows how recent a response is."""
OLD_TOPICS = tuple(f"old-{number}" for number in range(6))
LARGE_BYTES = 900_000
REFRESHES_MAX = 40
STREAM_SHARE = 0.06


class Record(NamedTuple):
    """One Produce request. A successor's records have negative numbers."""

    number: int
    size: int


class Refresh(NamedTuple):
    """One Metadata request; None lists all topics."""

    topics: tuple[str, ...] | None = (TOPIC,)


class Burst(NamedTuple):
    """Requests that the application hands to its producer from ``at_s`` on, ``pause_s`` apart."""

    at_s: float
    requests: tuple
    pause_s: float = 0.0

    def __str__(self):
        kinds = "".join("m" if isinstance(each, Refresh) else "p" for each in self.requests)
        size = max((each.size for each in self.requests if isinstance(each, Record)), default=0)
        return f"at {self.at_s:.2f} s, {self.pause_s} s apart, records of {size} bytes: {kinds}"


@dataclass(frozen=True, kw_only=True)
class Plan:
    """Times count from the moment at which all producers of the seed are running.

    Attributes:
        produce_s: how long the broker takes for each Produce.
        timeout_s: how long a request may be unanswered. The producer then reconnects, and repeats its records.
        exits_s: when the producer exits without a flush; infinite if it flushes.
        successor_after_s: how long after that exit another producer writes to the same partition.
    """

    name: str
    node_id: int
    bursts: tuple[Burst, ...]
    mechanism: str = PLAIN
    acks: int = 1
    in_flight_max: int = 1000
    produce_s: float = 0.02
    timeout_s: float = 30
    exits_s: float = math.inf
    successor_after_s: float = 0.0

    def __str__(self):
        settings = ", ".join(f"{key}={value}" for key, value in vars(self).items() if key != "bursts")
        return "\n    ".join([settings, *map(str, self.bursts)])


def draw_plan(dice, name, node_ids):
    """Returns the plan of a producer at one of these brokers."""
    if dice.random() < STREAM_SHARE:
        return _draw_stream(dice, name, dice.choice(node_ids))
    bursts = []
    at_s = 0.0
    record_count = 0
    for _ in range(dice.choice((1, 2, 2))):
        at_s += dice.uniform(0, 2)
        bursts.append(_draw_burst(dice, at_s, record_count))
        record_count += sum(isinstance(each, Record) for each in bursts[-1].requests)
        at_s += bursts[-1].pause_s * len(bursts[-1].requests)
    return Plan(
        name=name,
        node_id=dice.choice(node_ids),
        bursts=tuple(bursts),
        mechanism=dice.choice((PLAIN, PLAIN, PLAIN, SCRAM)),
        acks=dice.choice((0, 1, 1, -1, -1)),
        in_flight_max=dice.choice((1, 5, dice.randint(1, 200), 200, 200)),
        produce_s=dice.choice((0.001, 0.005, 0.02, 0.02)),
        timeout_s=dice.choice((30, 30, 4, 1.5)),
        exits_s=at_s + dice.choice((math.inf, math.inf, math.inf, 0.01, 0.2, 0.7)),
        successor_after_s=dice.choice((0.05, 0.3, 1)),
    )


def _draw_stream(dice, name, node_id):
    """Returns a plan with many records for a quick broker, and a refresh nearly always in flight."""
    requests = [Record(number, 100) for number in range(300)]
    for _ in range(REFRESHES_MAX - 2):
        requests.insert(dice.randrange(len(requests)), Refresh())
    at_s = dice.uniform(0, 1)
    bursts = (
        Burst(at_s, (Refresh(), Refresh()), 0.4),
        Burst(at_s + 1.2, tuple(requests), dice.choice((0, 0, 0.001))),
    )
    return Plan(name=name, node_id=node_id, bursts=bursts, in_flight_max=200, produce_s=0.0001)


def _draw_burst(dice, at_s, first_number):
    size = dice.choice((100, 100, 100, 20_000, LARGE_BYTES))
    count = dice.randint(1, 12) if size == LARGE_BYTES else dice.choice((0, 5, 24, 24, 100, 200))
    requests = [Record(first_number + number, size) for number in range(count)]
    # A refresh goes before the records, behind them, or among them.
    places = dice.choice(((0,), (0,), (0, count), range(count + 1)))
    kind = dice.choice(("known", "known", "known", "old", "missing", "listing"))
    refresh_count = dice.choice((0, 1, 2, 2, 6, REFRESHES_MAX // 2))
    for place in sorted((dice.choice(places) for _ in range(refresh_count)), reverse=True):
        requests.insert(place, _draw_refresh(dice, kind))
    return Burst(at_s, tuple(requests), dice.choice((0, 0, 0.001, 0.01)))


def _draw_refresh(dice, kind):
    if kind == "old":
        # librdkafka asks like this when it begins to use a topic.
        return Refresh((TOPIC, dice.choice(OLD_TOPICS)))
    if kind == "missing" and dice.random() < 0.5:
        return Refresh((TOPIC, f"missing-{dice.randrange(1000)}"))
    return Refresh(None) if kind == "listing" and dice.random() < 0.3 else Refresh()
