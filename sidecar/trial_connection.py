"""Checks before an upgrade that the new version of the sidecar can connect and log in to Kafka. The new version has to
succeed only in the steps in which the running version succeeds.

The running sidecar may depend on an OAuth token, a Kerberos ticket or settings that the new version can no longer get.
If the running sidecar reaches no broker, the check is skipped. That sidecar has nothing to lose, and the upgrade may
correct its settings.
"""

import asyncio
from collections.abc import Sequence, Set
from enum import StrEnum
from typing import Final

from tidegate.config.sidecar import SidecarConfig
from tidegate.config.values import HostPort
from tidegate.sidecar.core.cluster.state import Cluster
from tidegate.sidecar.net.brokers.commands.waiter import no_response
from tidegate.sidecar.net.brokers.connector import TIMEOUT_MS, Connector
from tidegate.sidecar.survey import ClusterUnreachable, Timeouts, surveying

TIMEOUT_S: Final = 45.0
"""How long the connection check may take.

This is less than `upgrade.TRIAL_TIMEOUT_S`, so that the reason for a failure is still reported. Both timeouts are
extended if the configuration allows a slow login.
"""


class Reach(StrEnum):
    """The result of a sidecar's attempts to connect to Kafka: no broker responds, a broker responds, or the login
    succeeds too.

    The running version passes these values to the new version, so they must not change.
    """

    NOTHING = "nothing"
    BROKER = "broker"
    """A broker responds, but the sidecar is not logged in. Only clients that have their own login can use Kafka."""
    LOGIN = "login"


def reach_of(cluster: Cluster) -> Reach:
    """Returns the state of this sidecar's connection to Kafka: logged in, connected without a login, or not
    connected.
    """
    if cluster.logged_in:
        return Reach.LOGIN
    return Reach.BROKER if cluster.live else Reach.NOTHING


async def connection_fault(
    config: SidecarConfig,
    needed: str,
    brokers: Sequence[HostPort],
    cluster_id: str | None,
    own_addresses: Set[tuple[str, int]] = frozenset(),
) -> str:
    """Tries to connect and log in to Kafka with ``config``. Returns an error message if a required step fails, and
    otherwise an empty string. ``needed`` says what is required: nothing, a connection, or a login too.

    Args:
        needed: the `Reach` of the running sidecar.
        brokers, cluster_id: the brokers and the cluster id that the running sidecar knows. They are needed because the
            bootstrap servers may no longer exist.
        own_addresses: the IP addresses and ports on which the running sidecar listens.
    """
    if needed == Reach.NOTHING:
        return ""
    cluster = config.cluster
    connector = Connector(cluster.security, bootstrap=cluster.bootstrap_servers, address_map=cluster.address_map)
    connector.own_addresses = own_addresses
    if len(faults := await connector.own_bootstrap_servers()) == len(cluster.bootstrap_servers):
        # The running sidecar would respond there now, but not after the upgrade.
        return faults[0]
    timeout_ms = max(TIMEOUT_MS, cluster.probe.timeout_ms)
    timeouts = Timeouts(connect_ms=timeout_ms, response_ms=timeout_ms)
    async with surveying(
        cluster.bootstrap_servers, cluster.security, timeouts, cluster.allowed_hosts, cluster.address_map
    ) as client:
        try:
            async with asyncio.timeout(TIMEOUT_S + cluster.security.sasl.extra_token_wait_s):
                fault = "" if await client.reach_a_broker(brokers, cluster_id) else no_response(client)
        except ClusterUnreachable as error:
            fault = str(error)
        except TimeoutError:
            fault = no_response(client)
        return "" if needed == Reach.BROKER and client.is_login_refused else fault
