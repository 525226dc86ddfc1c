"""Decides when holding the response to a write would make a client's other calls fail. With ``write_barrier: auto``,
the barrier then sends the response early, and counts it with the cause ``client_limit``.

Two client libraries need this exception:

- Java's admin client queues its calls, sends them one at a time, and gives all of them one deadline. The sidecar cannot
  see the queue, so it takes a bulk job (`bulk_jobs`) without pauses for one.
- kafka-python fails a call at once if five requests are open on its connection.
"""

from typing import Final

from tidegate.codec.software import Software
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.routing.writes.bulk_jobs import BulkJobDetector

PAUSE_MS: Final = 1000
"""A client that has had no open request for longer than this has no queued calls."""
KAFKA_PYTHON_IN_FLIGHT_MAX: Final = 5
"""The default of kafka-python's ``max_in_flight_requests_per_connection``."""


def is_nearly_full(connection: ClientConnection) -> bool:
    """Returns whether the client's next request would use up the open requests that its library allows.

    The limit itself would be too late, because calls fail until the client has read the released responses.
    """
    return connection.software is Software.KAFKA_PYTHON and connection.in_flight >= KAFKA_PYTHON_IN_FLIGHT_MAX - 1


class JavaQueues:
    """Tells from its writes and its pauses whether Java's admin client may have queued calls.

    Requests of any kind count, because a read that the sidecar holds makes a pause between two writes too. Only the
    connections of producers and consumers are ignored, because they have no such queue.
    """

    def __init__(self, detector: BulkJobDetector) -> None:
        self._detector = detector

    def has_queue(self, write: Exchange) -> bool:
        """Returns whether calls may be queued behind this write, and may miss their deadline if the write is held."""
        return write.connection.software is Software.JAVA and self._detector.job_of(write) is not None

    def request_arrived(self, connection: ClientConnection, now_ms: float) -> bool:
        """Records a request, and ends the client's bulk job if the request follows a pause.

        Returns:
            Whether the client has written recently. If so, the caller has to report the response to `response_sent`.
        """
        if connection.java_client_id is None or connection.is_running:
            return False
        series = self._detector.latest_series(connection.java_client_id)
        if series is None or not series.is_active_at(now_ms):
            return False
        if not series.waiting_connections and now_ms > max(series.responded_ms, series.released_ms) + PAUSE_MS:
            series.reset_timer(now_ms)
        series.waiting_connections.add(connection.connection_id)
        return True

    def response_sent(self, connection: ClientConnection, now_ms: float) -> None:
        """Records that a connection no longer waits for a response, because it has got the response or has closed.

        Java's admin client has at most one open request on each connection.
        """
        if connection.java_client_id is None:
            return
        series = self._detector.latest_series(connection.java_client_id)
        if series is not None and connection.connection_id in series.waiting_connections:
            series.waiting_connections.remove(connection.connection_id)
            series.responded_ms = now_ms
