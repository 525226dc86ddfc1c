"""The lag that the metrics and `/brokers` report: the measured lag, but no less than the delay of a late broker.

`lag` counts from the moment when the sidecar learned of a head, which on an idle log is up to `NOOP_MS` after the
commit. So single measurements of a steadily late broker vary by that much, down to 0. No broker shows a change before
its commit, so the typical delay is a lower bound of the lag too, and a steadier one.

The typical delay is a median over minutes, and outlasts a recovery. Therefore the delay counts only while the latest
observations allow it. Routing uses the measured lag alone.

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
"""How much longer the typical delay may be than that of one record: slow fetches bring records in batches."""


def reported_lag(cluster: Cluster, broker: Broker, now_ms: float) -> Lag:
    """Returns the lag of a broker for the reports."""
    lag = cluster.lag(broker)
    delay_ms = cluster.typical_delay_ms(broker, now_ms)
    if lag.records is None or delay_ms is None or delay_ms <= LATE_MS:
        return lag
    at_most_ms = VARIATION * min(cluster.lags.at_most_ms(broker), cluster.delays.at_most_ms(broker.node_id))
    if lag.records == 0:
        # The broker has shown a fresh head, and even on an idle log no head is older than this.
        at_most_ms = min(at_most_ms, NOOP_MS)
    return Lag(lag.records, delay_ms) if lag.ms < delay_ms <= at_most_ms else lag
