"""Connections to the nodes of a cluster without a running sidecar, for `tidegate changes` and the demo."""

from tidegate.sidecar.core.cluster.error_names import error_name
from tidegate.sidecar.net.brokers.broker_connection import BrokerConnection
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable
from tidegate.sidecar.net.brokers.connector import Connector

__all__ = ["BrokerConnection", "BrokerUnavailable", "Connector", "error_name"]
