"""Draws what a seed's cluster offers, what its command writes, how the command ends, and what goes wrong."""

from dataclasses import dataclass

from tests.simulation.whole.clients import Register
from tests.simulation.whole.commands.objects import Acl, ConfigKey, Credential, Quota, Step

FAULTS = {
    "none": 4,
    "one is late": 6,
    "all are late": 2,
    "all lag": 2,
    "one creates logs": 1,
    "all create logs": 3,
    "one pauses": 3,
    "one pauses while it creates logs": 2,
    "one refuses the login": 2,
    "one begins to refuse the login": 1,
    "one is never reached": 2,
    "one closes during a write": 1,
    "the command stops the cluster": 1,
    "the network fails": 1,
}
"""The weight of each fault."""
HARMLESS = ("none", "one is never reached", "one closes during a write")
"""The faults after which every broker that the sidecar can reach is healthy."""
TUNNELS = ("refuses", "drops packets", "closes", "closes slowly", "leads to another cluster")
"""What the address of a broker does that is never reached."""

_TOPIC, _OTHER, _CONFIG = Register("topic", "orders"), Register("topic", "payments"), Register("config", "old")
_MANY = tuple(Register("topic", f"{number:0200}") for number in range(700))
_ACLS = tuple(Acl("ann", f"group-{number}") for number in range(200))
OLD_ACLS = (Acl("bob", "billing"), Acl("bob", "shipping"))
"""These exist before the command starts."""
_QUOTAS = (Quota("producer_byte_rate"), Quota("consumer_byte_rate"))
_USERS = (Credential("ann"), Credential("bob"))
_KEYS = (ConfigKey("retention.ms"), ConfigKey("segment.ms"))
_LARGE = 100_000_000
JOBS = {
    "nothing": (1, ()),
    "a topic": (10, (Step((_TOPIC,), 1),)),
    "a config": (2, (Step((_CONFIG,), 1),)),
    "a topic and a config": (2, (Step((_TOPIC,), 1), Step((_CONFIG,), 1))),
    "a deletion": (2, (Step((Register("topic", "old"),), 0),)),
    "two topics, and one deletion": (3, (Step((_TOPIC, _OTHER), 1), Step((_TOPIC,), 0))),
    "many topics": (0.3, (Step(_MANY, 1),)),
    "two ACLs, and one deletion": (4, (Step(_ACLS[:2], 1), Step(_ACLS[:1], 0))),
    "many ACLs, deleted by principal": (0.3, (Step(_ACLS, 1), Step(_ACLS, 0, is_broad=True))),
    "old ACLs deleted by principal, and a new one": (
        2,
        (Step(OLD_ACLS, 0, is_broad=True), Step((Acl("bob", "new"),), 1)),
    ),
    "old ACLs deleted by principal, and one again": (2, (Step(OLD_ACLS, 0, is_broad=True), Step(OLD_ACLS[:1], 1))),
    "two quotas, and one removal": (2, (Step(_QUOTAS, _LARGE), Step(_QUOTAS[:1], 0))),
    "two quotas, and one change": (1, (Step(_QUOTAS, _LARGE), Step(_QUOTAS[:1], 2 * _LARGE))),
    "two users, and one deletion": (2, (Step(_USERS, 4096), Step(_USERS[:1], 0))),
    "two users, and one change": (1, (Step(_USERS, 4096), Step(_USERS[:1], 8192))),
    "two config keys, and one removal": (2, (Step(_KEYS, _LARGE), Step(_KEYS[:1], 0))),
    "all configs, and one more key": (1, (Step(_KEYS[:1], _LARGE, is_broad=True), Step(_KEYS[1:], _LARGE))),
}
"""The weight and the requests of each job."""


@dataclass(frozen=True, kw_only=True)
class Plan:
    """
    Attributes:
        hidden: `nothing`; the log `head`, as without Describe on the cluster; only the `quorum`, as behind a gateway
            that refuses DescribeQuorum; or all `offsets`, as with ZooKeeper.
        may_describe: the sidecar's user may describe the new topic.
        bypasses: the command connects directly to the brokers.
        idles_s: the command does nothing for this long before it connects.
        tests_port: the command first opens and closes a connection to the sidecar.
        leaves_after_s: the command exits this long after it has sent its last request, unless the response comes
            sooner. None if it waits. With a negative value, it exits in the middle of the request.
        pipelines: the command sends a read and then all its requests, without waiting for responses in between.
        resets: the command's connection ends with a TCP reset, as if some response were unread.
        daemon: the command leaves a process behind that keeps creating topics.
        is_strict: False for the sidecar of a `Factory`, which only warns.
        fault: one of `FAULTS`. With `all lag`, every record reaches every broker ``fault_s`` late.
        fault_s: how long the fault lasts.
        is_early: the fault begins before the sidecar starts.
        tunnel: one of `TUNNELS`.
    """

    hidden: str = "nothing"
    has_noops: bool = True
    barrier: str = "auto"
    job: str = "a topic"
    may_describe: bool = True
    bypasses: bool = False
    idles_s: float = 0
    tests_port: bool = False
    leaves_after_s: float | None = None
    pipelines: bool = False
    resets: bool = False
    daemon: bool = False
    is_strict: bool = True
    fault: str = "none"
    fault_s: float = 12
    is_early: bool = False
    tunnel: str = "refuses"

    @property
    def steps(self):
        return JOBS[self.job][1]


def draw(dice):
    bypasses = dice.random() < 0.1
    leaves = not bypasses and dice.random() < 0.4
    return Plan(
        hidden=dice.choice(("nothing", "nothing", "head", "quorum", "offsets", "offsets")),
        has_noops=dice.random() < 0.85,
        barrier=dice.choice(("auto", "auto", "auto", "on_use", "visible")),
        job=dice.choices(list(JOBS), [weight for weight, _ in JOBS.values()])[0],
        bypasses=bypasses,
        tests_port=dice.random() < 0.5,
        leaves_after_s=dice.choice((-1, 0, *(10 ** dice.uniform(-3.5, 0.5) for _ in range(6)))) if leaves else None,
        pipelines=leaves and dice.random() < 0.25,
        resets=leaves and dice.random() < 0.25,
        fault=dice.choices(list(FAULTS), list(FAULTS.values()))[0],
        fault_s=dice.uniform(4, 16) if dice.random() < 0.75 else 100,
        is_early=dice.random() < 0.4,
        tunnel=dice.choice(TUNNELS),
    )
