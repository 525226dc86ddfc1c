"""Bugs that kept starting clients from a healthy topic. Each is brought back by a patch of the rule that mends it."""

import asyncio
from collections.abc import Callable
from typing import NamedTuple

from tidegate.sidecar.core.routing.bootstrap_port import BootstrapPort, Condition
from tidegate.sidecar.core.routing.reads.shared_bounds import SharedBounds
from tidegate.sidecar.net.brokers.addresses.broker_address import BrokerAddress
from tidegate.sidecar.net.brokers.probes.other_addresses import OtherAddresses
from tidegate.sidecar.net.credentials.shared_login import SharedLogin


class Bug(NamedTuple):
    """A patch that the oracle `getting_through` has to notice.

    Attributes:
        first_seed: where the search begins: a seed that notices the patch, while sidecar and simulation are unchanged.
            The search goes on with the seeds that begin with the same fault.
    """

    bring_back: Callable
    first_seed: int


def sick_broker_keeps_its_turn(monkeypatch):
    monkeypatch.setattr(BootstrapPort, "_condition", lambda _port, _node_id: Condition.HEALTHY)


def old_response_earns_a_client(monkeypatch):
    monkeypatch.setattr(BootstrapPort, "_has_just_responded", lambda _port, _node_id, _arrived_ms: True)


def refused_client_gets_no_other_address(monkeypatch):
    name_is_not_followed(monkeypatch)
    monkeypatch.setattr(BrokerAddress, "alternative", lambda _address, _failed: asyncio.sleep(0))


def name_is_not_followed(monkeypatch):
    monkeypatch.setattr(BrokerAddress, "follow_name", lambda _address: asyncio.sleep(0))


def client_stays_at_another_broker(monkeypatch):
    monkeypatch.setattr(OtherAddresses, "_close_misled_clients", lambda _others, _address: None)


def own_user_is_not_routed(monkeypatch):
    monkeypatch.setattr(SharedLogin, "of", lambda _own, _mechanism, _first: None)


def pipelined_reads_wait_in_turn(monkeypatch):
    monkeypatch.setattr(SharedBounds, "copy_for", lambda _bounds, _read: None)


BUGS = (
    Bug(own_user_is_not_routed, 1200000433),
    Bug(pipelined_reads_wait_in_turn, 1200000144),
    Bug(sick_broker_keeps_its_turn, 2200),
    Bug(old_response_earns_a_client, 2203),
    Bug(refused_client_gets_no_other_address, 2206),
    Bug(name_is_not_followed, 2468),
    Bug(client_stays_at_another_broker, 2468),
)
