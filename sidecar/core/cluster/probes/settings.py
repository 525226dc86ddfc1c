"""The intervals at which brokers and the head are probed.

There is one sidecar for each instance of an application, so what an idle one sends, a cluster gets thousands of times.
With the default intervals, no broker gets more than one request in five seconds from it, `bursts` and discovery
included, and the controller no more than one in thirty.
"""

from dataclasses import dataclass
from math import ceil
from typing import Final

ACTIVE_MS: Final = 1000
"""The interval while no request waits, but there is a reason to keep up: `schedule` has the reasons."""
IDLE_POSITION_MS: Final = 20_000
IDLE_HEAD_MS: Final = 45_000
"""The average intervals by default."""
OVERDUE_LIMIT_MS: Final = 10_000
"""A broker that responds within this time may be merely slow; opening a connection may take as long."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ProbeSettings:
    """The ``cluster.probe`` section of the configuration, in ms.

    Attributes:
        idle_interval_ms: None: the default intervals, which vary at random.
        overdue_limit_ms: how long a probe or the head is awaited beyond ``timeout_ms`` if no broker is quicker,
            counted from the request.
        start: any number. It selects the broker that DescribeQuorum is sent to, and should differ between sidecars: a
            broker forwards one request at a time to the controller, so those of many would delay its metadata writes.
            It also selects the random moments.
        election_ms: the longest election that is expected. With Kafka's defaults, the voters miss their leader after
            2 s, and a vote and its backoff take up to a second each.
        bursts: also send those of `bursts`.
    """

    idle_interval_ms: int | None = ACTIVE_MS
    min_interval_ms: int = 2
    timeout_ms: int = 1000
    overdue_limit_ms: int = OVERDUE_LIMIT_MS
    start: int = 0
    election_ms: int = 5000
    bursts: bool = False

    @property
    def can_idle(self) -> bool:
        """Whether probes are rarer while the sidecar is idle."""
        return self.idle_interval_ms is None or self.idle_interval_ms > ACTIVE_MS

    @property
    def has_rounds(self) -> bool:
        """Whether `rounds` measure the lag. Every sidecar has them; the commands take snapshots instead."""
        return self.bursts or self.can_idle

    @property
    def active_interval_ms(self) -> int:
        """The interval while the sidecar is not idle, and no request waits."""
        return min(self.idle_interval_ms or ACTIVE_MS, ACTIVE_MS)

    def idle_ms(self, default_ms: int, *key: int) -> float:
        """Returns the next idle interval: by default 0.5 to 1.5 times ``default_ms``, depending on ``key``."""
        if self.idle_interval_ms is not None:
            return self.idle_interval_ms
        return self.varied_ms(default_ms, *key)

    def varied_ms(self, average_ms: int, *key: int) -> float:
        """Returns 0.5 to 1.5 times ``average_ms``, depending on ``key``."""
        return average_ms * (0.5 + hash((self.start, *key)) % 1009 / 1009)

    def round_interval_ms(self, key: int) -> float:
        """Returns the time between two rounds. A long configured interval divides it, so that rounds add no probes."""
        if self.idle_interval_ms is None or not self.can_idle:
            return self.varied_ms(IDLE_HEAD_MS, key)
        return ceil(IDLE_HEAD_MS / self.idle_interval_ms) * self.idle_interval_ms

    @property
    def after_round_ms(self) -> float:
        """The idle interval after the probe of a round.

        By default it is the longest idle interval, which makes up for the interval that the round has cut short.
        A configured interval gets some slack, so that the next round's probe comes before the idle probe.
        """
        if self.idle_interval_ms is None:
            return 1.5 * IDLE_POSITION_MS
        return self.idle_interval_ms * 1.01
