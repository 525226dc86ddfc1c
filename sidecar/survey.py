"""Surveys a cluster without a running sidecar; the entry point for `tidegate lag`, `wait` and `changes`."""

import contextlib
from collections.abc import AsyncIterator, Sequence

from tidegate.config.sidecar import ClusterSecurity
from tidegate.config.values import AddressMapping, HostPort
from tidegate.sidecar.core.cluster.survey import BrokerPosition, NoHead, Survey
from tidegate.sidecar.core.cluster.view import Head
from tidegate.sidecar.net.brokers.discovery import ClusterUnreachable
from tidegate.sidecar.net.brokers.surveyor import TIMEOUTS, Surveyor, Timeouts
from tidegate.sidecar.net.brokers.waiter import CaughtUp, NotCaughtUp, wait_caught_up

__all__ = [
    "BrokerPosition",
    "CaughtUp",
    "ClusterUnreachable",
    "Head",
    "NoHead",
    "NotCaughtUp",
    "Survey",
    "Surveyor",
    "Timeouts",
    "surveying",
    "wait_caught_up",
]


@contextlib.asynccontextmanager
async def surveying(
    bootstrap: Sequence[HostPort],
    security: ClusterSecurity,
    timeouts: Timeouts = TIMEOUTS,
    allowed_hosts: Sequence[str] = (),
    address_map: Sequence[AddressMapping] = (),
) -> AsyncIterator[Surveyor]:
    """Provides a surveyor, and closes it on exit.

    Raises:
        config.faults.ConfigError: a configured file cannot be used.
    """
    surveyor = Surveyor(bootstrap, security, timeouts, allowed_hosts, address_map)
    try:
        yield surveyor
    finally:
        surveyor.close()
