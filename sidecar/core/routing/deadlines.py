"""What happens to reads that have waited too long.

Three things end a wait: the deadline of the read (``wait_timeout_ms``), the limit for the produce and fetch responses
behind it (`stalls`), and a broker that hangs with routed reads in flight (`routed_reads`). Then a read is sent to a
broker that may be behind (`fallback`), or ends with an error. `Gate` holds and sends; it knows nothing of this module.
"""

from tidegate.sidecar.core.cluster.state import Cluster
from tidegate.sidecar.core.cluster.view import Channel
from tidegate.sidecar.core.exchanges import head_of_line
from tidegate.sidecar.core.exchanges.actions import CloseClient, Refuse
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.recent_reads import DecidedRead
from tidegate.sidecar.core.exchanges.turn import Turn
from tidegate.sidecar.core.routing.channels import Channels
from tidegate.sidecar.core.routing.fallback import STALLED
from tidegate.sidecar.core.routing.gate import Gate
from tidegate.sidecar.core.routing.holds import HeldRead, explain
from tidegate.sidecar.core.routing.settings import OnTimeout


class Deadlines:
    """Ends what has waited too long."""

    def __init__(self, gate: Gate, channels: Channels, cluster: Cluster, turn: Turn) -> None:
        self._gate = gate
        self._channels = channels
        self._cluster = cluster
        self._turn = turn

    def expire(self) -> None:
        """Handles all deadlines: of held reads, of stalls, and of channels without a response."""
        gate, now_ms = self._gate, self._turn.now_ms
        since_ms = now_ms - gate.settings.wait_timeout_ms
        for channel in gate.routed_reads.silent(since_ms):
            for exchange in gate.routed_reads.on(channel):
                exchange.pinned = exchange.sent_ms <= since_ms
            self._channels.drop(channel)
        for connection in gate.stalls.due(now_ms):
            self._end_stall(connection)
        for held in gate.holds.due(now_ms):
            self._give_up(held)

    def wakeup_ms(self) -> float:
        """Returns when the next deadline passes."""
        gate = self._gate
        silent_ms = gate.routed_reads.silent_since_ms + gate.settings.wait_timeout_ms
        reads_ms, writes_ms = gate.holds.wakeup_ms(), gate.barrier.wakeup_ms()
        return min(reads_ms, gate.stalls.wakeup_ms(), writes_ms, gate.token_requests.wakeup_ms(), silent_ms)

    def _end_stall(self, connection: ClientConnection) -> None:
        """Sends the read that delays produce or fetch to a broker that may be behind.

        Another broker than the client's own is used after half of the limit, to leave the other half for its response.
        """
        gate, exchange = self._gate, head_of_line.blocking_read(connection)
        if exchange is None:
            if not head_of_line.is_blocked(connection):
                gate.stalls.end(connection)
            return
        is_over = gate.stalls.is_over(connection, self._turn.now_ms)
        if (held := gate.held.get(exchange)) is not None:
            channel = gate.fallback.unproven(exchange, held.bound, held.follows, stall_is_over=is_over)
            if channel is connection.upstream and not is_over and not held.is_visible:
                return
            exchange.stalled = True
            if channel is not None:
                self._send_unproven(held, channel, STALLED)
            elif connection.end_cause:
                self._give_up(held)
            return
        if not is_over:
            return
        if (waiting := gate.position_waits.remove(exchange)) is not None:
            gate.accept(exchange, waiting.payload, received=waiting.seq)
            return
        exchange.stalled = True
        upstream = gate.fallback.own(exchange)
        if exchange in gate.routed_reads and upstream is not None:
            # Another broker has not responded. Later reads that followed there might show less than this one.
            for routed in gate.routed_reads.of(connection):
                gate.recall(routed)
                routed.pinned = True
            gate.send(exchange, upstream, "unproven", gate.requirements.capture(exchange))
            gate.advance(connection)

    def _give_up(self, held: HeldRead) -> None:
        gate, exchange, connection = self._gate, held.exchange, held.exchange.connection
        channel, outcome = gate.fallback.after_timeout(held)
        if channel is not None:
            self._send_unproven(held, channel, outcome)
            return
        has_to_deliver = connection.end_cause or head_of_line.has_delayed_acknowledgements(connection)
        closes = gate.settings.on_timeout is OnTimeout.CLOSE and not has_to_deliver
        outcome = (OnTimeout.CLOSE if closes else OnTimeout.ERROR).value
        held_why = gate.release(exchange, outcome)
        brokers, now_ms = self._cluster.view.brokers, self._turn.now_ms
        gate.recent.decided(exchange, DecidedRead(exchange, held.bound, brokers, now_ms, outcome, None, held_why))
        connection.drop_front(exchange)
        if closes:
            gate.barrier.release_all(connection)
            self._turn.add(CloseClient(connection, "wait_timeout", exchange))
        elif gate.fallback.withholds_reads:
            _, reasons = self._cluster.guarantee()
            self._turn.add(Refuse(exchange, f"level linearizable cannot be served: {'; '.join(reasons)}"))
        else:
            self._turn.add(Refuse(exchange, explain(held, now_ms)))

    def _send_unproven(self, held: HeldRead, channel: Channel, outcome: str) -> None:
        gate, exchange = self._gate, held.exchange
        held_why = gate.release(exchange, outcome)
        exchange.stamp = None
        gate.send(exchange, channel, "unproven", held.bound, held_why)
        gate.advance(exchange.connection)
