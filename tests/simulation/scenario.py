"""The scenario of a seed: sizes, delays, limits and faults, all derived from the seed."""

from dataclasses import dataclass, replace
from enum import Enum
from random import Random
from typing import Any

from tidegate.sidecar.core.routing.settings import Barrier, OnTimeout
from tidegate.sidecar.core.sessions.levels import Level


class Kind(Enum):
    """The focus of a scenario: the seed modulo their number, so any range of seeds has them all."""

    CALM = "calm"
    LAG = "lag"
    RESTARTS = "restarts"
    ELECTIONS = "elections"
    NETWORK = "network"
    PRESSURE = "pressure"
    MEMBERSHIP = "membership"
    DEGRADED = "degraded"


KINDS = tuple(Kind)

NEW_SEEDS = 3_000_000_000
"""Seeds from here on also delay fetches, and half of them take the fast path. Lower seeds do neither, because tests
rely on their histories."""

STATE_SEEDS = 4_000_000_000
"""From this seed on, brokers hold topics, ACLs and credentials, and a write is judged by what they hold."""

OUTAGE = {
    "level": Level.SESSION,
    "duration_ms": 3000.0,
    "outage_ms": 6000.0,
    "election_ms": 600,
    "wait_timeout_ms": 3000,
    "probe_timeout_ms": 150,
    "min_interval_ms": 30,
    "noop_ms": 200.0,
    "burst": 0.3,
    "slow_ms": 0,
    "write_errors": 0.7,
}
"""Changes of a scenario: the controllers stay away for longer than an election, while writes time out."""

OUTAGE_AFTER_WRITE = OUTAGE | {"outage_follows_write": True, "refused": "never", "burst": 0.6, "write_errors": 0.1}
"""Changes of a scenario: the outage begins between a successful write and the next head."""

STUCK = {"stuck_ms": 1200.0, "duration_ms": 2000.0, "brokers": 3, "wait_timeout_ms": 400, "noop_ms": 80.0}
"""Changes of a scenario: one broker's metadata stands still, and an operator's tool asks each broker about itself."""

RESETS = {"resets_topics": True, "names": 1, "requests": 50}
"""Changes of a scenario with state: clients delete and create one topic, which Metadata requests may create too."""

FAST_READS = {
    "fast_path": True,
    "level": Level.SESSION,
    "scope": "service",
    "brokers": 3,
    "clients": 3,
    "principals": 0,
    "duration_ms": 2000.0,
    "burst": 0.3,
    "noop_ms": 80.0,
}
"""Changes of a scenario: clients share a session, and pause for long enough that many reads take the fast path."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Scenario:
    """The random parameters of a simulation; spans are (lowest, highest).

    Attributes:
        delay_ms: delay of a message in one direction.
        notice_ms: time until the sidecar detects that the other side closed a connection.
        response_delay_ms: additional delay of responses on slow connections.
        lag_ms: from commit to a broker's image; each broker has its own.
        apply_ms: from visible to effective.
        noop_ms: between NoOp records; None: disabled.
        head_delay_ms: maximum additional delay of DescribeQuorum, which goes on to a controller.
        refused: DescribeQuorum is refused: never, always, or until the middle of the run.
        carries_state: the brokers implement KIP-1243.
        strict_state: they compare a ConsistencyState with what is effective, so they refuse more.
        principals: number of the clients' principals; 0: all clients have that of the sidecar.
        repeatable_logins: how often the sidecar can repeat the authentication of a client.
        login_refused: how often a broker refuses to authenticate the sidecar as a client.
        reauthentications: how often a client authenticates again on its connection.
        stall_limit_ms: how long produce and fetch may wait behind a held read; None: as long as the read.
        reading_ms: how long the sidecar takes to read some responses, in pieces.
        throttled: how often a response to a routed read has a throttle time.
        fenced: a restarted broker lists no brokers until it has caught up with what was committed then.
        write_barrier: what responses to writes wait for.
        slow_ms: by how much the responses of broker 2 are delayed, from some moment on.
        own_token: responses to writes have the position of the broker, not the offset of the write.
        write_errors: how often a write is refused or times out.
        discovery_ms: how long the sidecar's discovery misses a broker that joins or is unfenced; 0: hardly at all.
        delays_fetches: the faults of elections include fetches that reach the leader after it was deposed.
        fast_path: reads and their responses are offered to `FastPath` first, and clients repeat reads.
        has_state: brokers hold topics, ACLs and credentials, and apply images of several writes in steps.
        names: how many names of each kind the writers then use.
        strangers: how many writes then bypass the sidecar, as a share of the requests.
        lost_responses: how often the response to a write is then lost, so that the client repeats the write.
        resets_topics: the writers then change only topics, and each Metadata request may create topics.
        only_fault: the name of the one fault that is injected; empty: all those of the kind.
        outage_ms: for how long the controllers go away, at some moment in the first half of the run.
        outage_follows_write: they go away just after a write instead, which brokers may never get. Clients also delete
            the topics that they have just created, so that a late broker seems to show the deletion.
        stuck_ms: for how long the last broker fetches no records. An operator's tool then runs too.
        election_ms: for how long controllers may be away before that is an outage.
        busy_timeout_ms: how long a read waits where a retry could do no better; None: no longer than other reads.
    """

    seed: int
    kind: Kind
    brokers: int
    level: Level
    scope: str
    on_timeout: OnTimeout
    wait_timeout_ms: int
    held_requests_max: int
    in_flight_max: int
    waiting_bytes_max: int
    sessions_max: int
    session_idle_ms: int
    idle_interval_ms: int | None
    min_interval_ms: int
    probe_timeout_ms: int
    refused: str
    clients: int
    requests: int
    burst: float
    duration_ms: float
    delay_ms: tuple[float, float]
    notice_ms: tuple[float, float]
    response_delay_ms: tuple[float, float]
    lag_ms: tuple[float, float]
    apply_ms: tuple[float, float]
    noop_ms: float | None
    head_delay_ms: float
    faults: int
    carries_state: bool
    own_token: bool
    strict_state: bool
    principals: int
    repeatable_logins: float
    login_refused: float
    reauthentications: float
    stall_limit_ms: int | None
    reading_ms: tuple[float, float]
    throttled: float
    fenced: bool
    write_barrier: Barrier
    slow_ms: float
    write_errors: float
    discovery_ms: float
    delays_fetches: bool
    fast_path: bool
    has_state: bool = False
    names: int = 0
    strangers: float = 0.0
    lost_responses: float = 0.0
    resets_topics: bool = False
    only_fault: str = ""
    outage_ms: float = 0.0
    outage_follows_write: bool = False
    stuck_ms: float = 0.0
    election_ms: int = 5000
    busy_timeout_ms: int | None = None

    @property
    def longest_wait_ms(self) -> int:
        """How long a read may wait at most."""
        return max(self.wait_timeout_ms, self.busy_timeout_ms or 0)

    @property
    def fresh(self) -> bool:
        """Whether the full guarantee holds, because DescribeQuorum is authorized."""
        return self.refused == "never"


def scenario_of(seed: int) -> Scenario:
    """Draws the scenario of a seed."""
    random = Random(f"weather {seed}")
    kind = KINDS[seed % len(KINDS)]
    slow = kind is Kind.ELECTIONS
    degraded = kind is Kind.DEGRADED
    tight = kind is Kind.PRESSURE
    scenario = Scenario(
        seed=seed,
        kind=kind,
        brokers=random.choice((1, 2, 3, 3, 3)),
        level=random.choices((Level.SESSION, Level.LINEARIZABLE, Level.EVENTUAL), (6, 3, 1))[0],
        scope=random.choice(("service", "client_id", "client_id", "connection")),
        **_logins(random.random() < 0.75, Random(f"logins {seed}")),
        on_timeout=random.choice(tuple(OnTimeout)),
        wait_timeout_ms=random.choice((150, 400, 3000)),
        held_requests_max=2 if tight and random.random() < 0.4 else 100,
        in_flight_max=random.choice((2, 4)) if tight else 20,
        waiting_bytes_max=30 if tight else 1000,
        sessions_max=random.choice((1, 2, 3)) if tight else 50,
        session_idle_ms=random.choice((100, 60_000)),
        idle_interval_ms=random.choice((300, 1000)),
        min_interval_ms=random.choice((15, 30)) if slow else random.choice((2, 8, 20)),
        probe_timeout_ms=random.choice((1000, 5000)) if slow else random.choice((150, 500, 1000)),
        refused=random.choice(("always", "until")) if degraded else "never",
        clients=random.choice((1, 2, 3)),
        requests=random.randint(8, 20),
        burst=random.choice((0.3, 0.6, 0.8)),
        duration_ms=random.uniform(3500, 5500) if slow else random.uniform(150, 500),
        delay_ms=(5, 30) if slow else random.choice(((0.5, 3), (1, 12))),
        notice_ms=random.choice(((0, 5), (20, 120))),
        response_delay_ms=(20, 150) if kind in (Kind.RESTARTS, Kind.NETWORK) else (0, 0),
        lag_ms=_lag_of(kind, random),
        apply_ms=random.choice(((0, 2), (1, 40), (20, 100))),
        noop_ms=random.choice((500.0, 500.0, None)) if slow else random.choice((80.0, 80.0, 80.0, 200.0, None)),
        head_delay_ms=_head_delay_of(kind, random),
        faults=0 if kind in (Kind.CALM, Kind.LAG) else random.randint(1, 4),
        carries_state=random.random() < 0.3,
        own_token=random.random() < 0.5,
        strict_state=random.random() < 0.25,
        stall_limit_ms=random.choice((None, 20, 100)),
        **_responses(Random(f"answers {seed}")),
        write_barrier=_barrier_of(Random(f"write barrier {seed}")),
        slow_ms=Random(f"slow {seed}").choice((0, 0, 0, 0, 30, 100)),
        write_errors=Random(f"share of write errors {seed}").choice((0.0, 0.0, 0.2, 0.7)),
        discovery_ms=Random(f"discovery {seed}").choice((0, 250)),
        delays_fetches=seed >= NEW_SEEDS,
        fast_path=seed >= NEW_SEEDS and Random(f"takes fast path {seed}").random() < 0.5,
    )
    return _with_state(scenario, Random(f"state {seed}")) if seed >= STATE_SEEDS else scenario


def _with_state(scenario: Scenario, random: Random) -> Scenario:
    """Returns the scenario with brokers that hold state. Most writes succeed, and wait until they are applied."""
    return replace(
        scenario,
        has_state=True,
        names=random.choice((1, 2, 2, 6)),
        strangers=random.choice((0.0, 0.3, 0.7)),
        lost_responses=random.choice((0.0, 0.2)),
        write_errors=random.choice((0.0, 0.0, 0.0, 0.2)),
        write_barrier=random.choice((Barrier.AUTO, Barrier.EFFECTIVE, Barrier.ON_USE, scenario.write_barrier)),
        wait_timeout_ms=random.choice((3000, scenario.wait_timeout_ms)),
        apply_ms=random.choice(((20, 100), scenario.apply_ms)),
        brokers=random.choice((3, scenario.brokers)),
        burst=random.choice((0.0, scenario.burst)),
        duration_ms=max(scenario.duration_ms, random.uniform(300, 1500)),
    )


def _barrier_of(random: Random) -> Barrier:
    """No run is long enough for `auto` to change over, but it keeps track of the writes that leave early."""
    alike = random.choice(((Barrier.NONE,), (Barrier.ON_USE,), (Barrier.VISIBLE,), (Barrier.EFFECTIVE, Barrier.AUTO)))
    return random.choice(alike)


def _responses(random: Random) -> dict[str, Any]:
    """Draws how responses are delayed and throttled."""
    return {
        "reading_ms": random.choice(((0, 0), (0, 0), (0, 4), (0, 30))),
        "throttled": random.choice((0.0, 0.0, 0.2)),
        "fenced": random.random() < 0.7,
    }


def _logins(repeatable_logins: bool, random: Random) -> dict[str, Any]:
    """Draws how clients authenticate."""
    if repeatable_logins and random.random() < 0.5:
        return {"principals": 0, "repeatable_logins": 1.0, "login_refused": 0.0, "reauthentications": 0.0}
    return {
        "principals": random.choice((1, 2, 3)),
        "repeatable_logins": random.choice((1.0, 0.7)) if repeatable_logins else 0.0,
        "login_refused": random.choice((0.0, 0.0, 0.3)),
        "reauthentications": random.choice((0.0, 0.1, 0.3)),
    }


def _lag_of(kind: Kind, random: Random) -> tuple[float, float]:
    if kind is Kind.CALM:
        return 0, 3
    if kind is Kind.LAG:
        return random.choice(((0, 60), (0, 250), (100, 400)))
    return random.choice(((0, 5), (0, 60), (0, 120)))


def _head_delay_of(kind: Kind, random: Random) -> float:
    if kind in (Kind.NETWORK, Kind.ELECTIONS):
        return random.choice((5.0, 300.0, 2500.0))
    return random.choice((2.0, 10.0))
