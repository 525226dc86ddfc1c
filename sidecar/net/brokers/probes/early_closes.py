"""Warns of a broker that answers probes, but closes new connections before its first response.

Kafka does that at ``max.connections.per.ip``: it accepts a connection, and closes it without reading. The sidecar's
open connections keep working, so nothing else shows why clients do not get through.
"""

import logging
from typing import Final

from tidegate.sidecar.core.cluster.ids import NodeId, broker_name
from tidegate.sidecar.net.admin.log_throttle import LogThrottle

log = logging.getLogger("tidegate.links")

EARLY_S: Final = 10.0
"""A later close has another cause, such as ``connections.max.idle.ms`` for a client that has sent nothing."""


def warn_of_early_close(throttle: LogThrottle | None, node_id: NodeId) -> None:
    """Logs the close of one connection, a client's or the sidecar's own; the caller knows that the broker is up."""
    if throttle is not None:
        text = (
            f"{broker_name(node_id)} closed a new connection before its first response: a connection limit may be "
            "reached, such as the broker's max.connections.per.ip, which counts the sidecar's own connections too; "
            "or the broker is shutting down, or rejects the client's first request"
        )
        throttle.log(log, logging.WARNING, text)
