"""The ports that a listener may use besides `node_ports`, for a cluster with more brokers than that range has ports.

The default range cannot simply be longer: ports are node ids modulo its length, so those of existing brokers would
move, and configurations that use the ports behind it would be invalid.
"""

from typing import Final

from tidegate.config.sidecar import Listener, SidecarConfig
from tidegate.config.values import may_collide
from tidegate.sidecar.core.messages.addresses import ExtraPorts

EXTRA_PORTS: Final = 800
"""They follow the default range, and end at 19999."""


def extra_ports(config: SidecarConfig, listener: Listener) -> ExtraPorts:
    """Returns those of a listener; none if its range is configured or mapped, because then others may be closed."""
    if "node_ports" in listener.model_fields_set or listener.advertised_node_ports is not None:
        return ExtraPorts()
    host, first = listener.bind.host, listener.node_ports.last + 1
    addresses = (config.admin.bind, *config.cluster.bootstrap_servers, *(each.bind for each in config.listeners))
    reserved = {at.port for at in addresses if may_collide(at.host, host)}
    for each in config.listeners:
        if may_collide(each.bind.host, host):
            reserved.update(range(each.node_ports.first, each.node_ports.last + 1))
    ports = range(first, first + EXTRA_PORTS)
    return ExtraPorts(ports, frozenset(reserved.intersection(ports)))
