"""The faults that a history is made under. Each is undone by `KafkaCluster.heal`."""

import random
from collections.abc import Callable, Mapping
from typing import Final

from tests.support.kafka import KafkaCluster

LATE_MS: Final = 1000.0

Fault = Callable[[KafkaCluster, random.Random], None]


def _any_broker(kafka: KafkaCluster, rng: random.Random) -> int:
    return rng.choice(sorted(kafka.brokers))


def _cut_off(kafka: KafkaCluster, rng: random.Random) -> None:
    broker_id = _any_broker(kafka, rng)
    kafka.cut((broker_id, controller_id) for controller_id in kafka.controllers)


def _depose(kafka: KafkaCluster, rng: random.Random) -> None:
    """Splits the cluster: the active controller keeps one broker, which goes on believing it."""
    deposed, believer = kafka.active_controller(), _any_broker(kafka, rng)
    voters = [node_id for node_id in kafka.controllers if node_id != deposed]
    others = [node_id for node_id in kafka.brokers if node_id != believer]
    kafka.cut((node_id, deposed) for node_id in (*voters, *others))
    kafka.cut((node_id, voter) for node_id in (deposed, believer) for voter in voters)


HARMLESS: Final = "broker late by a second"
"""The only fault under which a barrier waits for every broker."""

FAULTS: Final[Mapping[str, Fault]] = {
    HARMLESS: lambda kafka, _: kafka.lag(LATE_MS),
    "broker without new metadata": lambda kafka, _: kafka.pause_feed(),
    "broker suspended": lambda kafka, rng: kafka.stop(_any_broker(kafka, rng)),
    "broker killed": lambda kafka, rng: kafka.kill(_any_broker(kafka, rng)),
    "broker cut off from the controllers": _cut_off,
    "active controller suspended": lambda kafka, _: kafka.stop(kafka.active_controller()),
    "active controller killed": lambda kafka, _: kafka.kill(kafka.active_controller()),
    "active controller deposed, one broker believes it": _depose,
}
