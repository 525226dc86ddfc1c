"""Draws what a seed's cluster offers, what its command writes, and what goes wrong."""

from dataclasses import dataclass

from tests.simulation.whole.clients import Register

FAULTS = {
    "none": 1,
    "one is late": 2,
    "all are late": 2,
    "one creates logs": 1,
    "all create logs": 4,
    "one pauses while it creates logs": 3,
    "one refuses the login": 2,
    "one begins to refuse the login": 1,
    "one is never reached": 1,
    "the command stops the cluster": 1,
    "the network fails": 1,
}
"""The weight of each fault."""
_TOPIC, _OTHER, _CONFIG = Register("topic", "orders"), Register("topic", "payments"), Register("config", "old")
_MANY = tuple(Register("topic", f"{number:0200}") for number in range(700))
JOBS = {
    "nothing": (),
    "a topic": (((_TOPIC,), 1),),
    "a config": (((_CONFIG,), 1),),
    "a topic and a config": (((_TOPIC,), 1), ((_CONFIG,), 1)),
    "a deletion": (((Register("topic", "old"),), 0),),
    "two topics, and one deletion": (((_TOPIC, _OTHER), 1), ((_TOPIC,), 0)),
    "many topics": ((_MANY, 1),),
}
"""The requests of each job. A request sets some registers to a value."""
_JOB_WEIGHTS = (1, 12, 3, 3, 2, 3, 1)


@dataclass(frozen=True, kw_only=True)
class Plan:
    """
    Attributes:
        hidden: `nothing`, the log `head` as without Describe on the cluster, or all `offsets` as with ZooKeeper.
        may_describe: the sidecar's user may describe the new topic.
        bypasses: the command connects directly to the brokers.
        fault: one of `FAULTS`, or `all lag`, with which every record reaches every broker ``fault_s`` late.
        fault_s: how long the fault lasts.
    """

    hidden: str = "nothing"
    has_noops: bool = True
    barrier: str = "auto"
    job: str = "a topic"
    may_describe: bool = True
    bypasses: bool = False
    fault: str = "none"
    fault_s: float = 12


def draw(dice):
    return Plan(
        hidden=dice.choice(("nothing", "nothing", "head", "head", "offsets")),
        has_noops=dice.random() < 0.85,
        barrier=dice.choice(("auto", "auto", "auto", "on_use", "visible")),
        job=dice.choices(list(JOBS), _JOB_WEIGHTS)[0],
        bypasses=dice.random() < 0.1,
        fault=dice.choices(list(FAULTS), list(FAULTS.values()))[0],
        fault_s=dice.uniform(4, 16) if dice.random() < 0.75 else 100,
    )
