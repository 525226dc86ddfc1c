"""Computes the metadata lag that the metrics and `/brokers` report for a broker. Normally this is the last measured
lag. If a broker is always slow, its median delay is reported instead when that is higher.

The module `delays` computes this median, which is called the typical delay.

The module `lag` counts from the moment when the sidecar learned the head of the metadata log. On an idle log, that is
up to `NOOP_MS` after the commit. So single measurements of a consistently late broker vary by that much, and can be 0.
No broker has a change before its commit, so the typical delay is also a lower limit for the lag, and a steadier one.

The typical delay is a median over minutes, so it stays high for a while after a broker has recovered. Therefore the
delay is used only while it agrees with the latest observations. Routing uses only the measured lag.

For example, take a simulated broker that is always 700 ms late. An idle sidecar reports a delay of 250 to 500 ms, and a
lag of 250 to 800 ms. With a write every five seconds, it reports a delay of about 690 ms, and a lag of 690 to 750 ms.
"""

from typing import Final

from tidegate.sidecar.core.cluster.lateness.delays import LATE_MS
from tidegate.sidecar.core.cluster.lateness.lag import Lag
from tidegate.sidecar.core.cluster.lateness.timeline import NOOP_MS
from tidegate.sidecar.core.cluster.state import Cluster
from tidegate.sidecar.core.cluster.view import Broker

VARIATION: Final = 1.5
"""A broker's typical delay is reported only if it is at most this many times the upper limit from the latest
measurements.

The delays of single records vary, because slow fetches bring records in batches.
"""


def reported_lag(cluster: Cluster, broker: Broker, now_ms: float) -> Lag:
    """Returns the lag of a broker as the metrics and `/brokers` report it."""
    lag = cluster.lag(broker)
    delay_ms = cluster.typical_delay_ms(broker, now_ms)
    if lag.records is None or delay_ms is None or delay_ms <= LATE_MS:
        return lag
    at_most_ms = VARIATION * min(cluster.lags.at_most_ms(broker), cluster.delays.at_most_ms(broker.node_id))
    if lag.records == 0:
        # The broker has reached the current head of the log. Even on an idle log, the head is at most `NOOP_MS` old.
        at_most_ms = min(at_most_ms, NOOP_MS)
    return Lag(lag.records, delay_ms) if lag.ms < delay_ms <= at_most_ms else lag


def lag_at_least_ms(cluster: Cluster, broker: Broker, now_ms: float) -> float:
    """Returns the part of a broker's reported lag that the sidecar has observed.

    A measurement adds up to half of `NOOP_MS` as an estimate for the time between two probes. The typical delay has no
    such estimate.
    """
    lag_ms = reported_lag(cluster, broker, now_ms).ms
    return max(lag_ms - NOOP_MS / 2, min(lag_ms, cluster.typical_delay_ms(broker, now_ms) or 0.0))
