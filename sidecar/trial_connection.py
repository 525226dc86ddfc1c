"""The part of an upgrade's trial that connects: the next version has to get as far as the running one.

The running sidecar may live on a token, a ticket or settings that the next version cannot get any more. A sidecar that
reaches no broker has nothing to lose, and its upgrade may be what corrects the settings.
"""

import asyncio
from collections.abc import Sequence
from enum import StrEnum
from typing import Final

from tidegate.config.sidecar import SidecarConfig
from tidegate.config.values import HostPort
from tidegate.sidecar.core.cluster.state import Cluster
from tidegate.sidecar.net.brokers.commands.waiter import no_response
from tidegate.sidecar.net.brokers.connector import TIMEOUT_MS
from tidegate.sidecar.survey import ClusterUnreachable, Timeouts, surveying
from tidegate.sidecar_admin import SidecarAdmin, SidecarUnreachable

TIMEOUT_S: Final = 45.0
"""Less than the whole trial may take, so that the reason is still reported. Both grow for a slow login."""


class Reach(StrEnum):
    """How far a sidecar gets; versions agree on these values."""

    NOTHING = "nothing"
    BROKER = "broker"
    """A broker responds, but only clients with their own login get in."""
    LOGIN = "login"


def reach_of(cluster: Cluster) -> Reach:
    """Returns how far this process gets."""
    if cluster.logged_in:
        return Reach.LOGIN
    return Reach.BROKER if cluster.live else Reach.NOTHING


def reach_at(admin: HostPort, token: str | None = None) -> Reach:
    """Asks a sidecar for its readiness, because version 0.4.0 and earlier do not tell a trial how far they get."""
    try:
        _, readiness = SidecarAdmin(str(admin), token).request("/readyz")
    except SidecarUnreachable:
        return Reach.NOTHING
    if not (isinstance(readiness, dict) and readiness.get("ready")):
        return Reach.NOTHING
    return Reach.BROKER if readiness.get("guarantee", "none") == "none" else Reach.LOGIN


async def connection_fault(
    config: SidecarConfig, needed: str, brokers: Sequence[HostPort], cluster_id: str | None
) -> str:
    """Returns why a sidecar with this configuration would not get that far; empty if it would.

    Args:
        needed: a value of `Reach`.
        brokers, cluster_id: what the running sidecar knows; its bootstrap servers may be gone by now.
    """
    if needed == Reach.NOTHING:
        return ""
    cluster = config.cluster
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
