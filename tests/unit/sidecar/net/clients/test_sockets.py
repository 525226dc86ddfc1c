"""Inherited sockets are recognised by their address, and the service manager keeps ours under their present names."""

import socket
import sys
from contextlib import ExitStack
from types import SimpleNamespace

import pytest

from tests.support.kafka.ports import free_ports
from tidegate.config.values import HostPort
from tidegate.sidecar.net.clients.sockets import NamedSocket, Sockets, purpose_of

HOST = "127.0.0.1"


@pytest.fixture
def inherit():
    """Returns `Sockets` with these names, the sockets, and what the service manager is told."""
    with ExitStack() as stack:

        def make(*names):
            bound = [stack.enter_context(socket.create_server((HOST, port))) for port in free_ports(len(names))]
            told = []
            sockets = Sockets(
                map(NamedSocket, names, bound),
                lambda each: told.append(f"store {each.name}"),
                lambda name: told.append(f"remove {name}"),
            )
            return sockets, bound, told

        yield make


def port_of(bound):
    return bound.getsockname()[1]


def are_open(bound):
    return [each.fileno() >= 0 for each in bound]


def test_any_name_of_a_listener_is_one_that_systemd_accepts():
    assert (purpose_of("a/b:c", None), purpose_of("a", 0)) == ("bootstrap/a%2Fb%3Ac", "node/a/0")
    # Another version must find the same name.
    assert purpose_of("x" * 300, 7) == f"node/{'x' * 200}/7"


@pytest.mark.parametrize(("name", "expected"), [("own/admin", True), ("unit/admin", True), ("tidegate.socket", False)])
def test_only_the_names_of_a_sidecar_show_a_predecessor(inherit, name, expected):
    assert inherit("other.socket", name)[0].had_predecessor is expected


def test_the_names_say_which_port_each_broker_had(inherit):
    others = "own/node/b/3", "own/bootstrap/a", "own/node/a/x", "4", "own/5"
    sockets, bound, _ = inherit("own/node/a/1", "unit/node/a/20", *others)
    assert sockets.node_ports("a") == {1: port_of(bound[0]), 20: port_of(bound[1])}


@pytest.mark.parametrize(
    ("name", "renamed", "expected"),
    [
        ("own/node/a/1", "own/node/a/1", []),
        ("own/node/a/2", "own/node/a/1", ["remove own/node/a/2", "store own/node/a/1"]),
        ("tidegate.socket", "unit/node/a/1", []),
    ],
)
def test_a_socket_is_taken_once_and_named_after_its_new_purpose(inherit, name, renamed, expected):
    sockets, (_, bound), told = inherit("own/admin", name)
    address = HostPort(HOST, port_of(bound))
    assert sockets.take(address, "node/a/1") == (renamed, bound)
    assert sockets.take(address, "node/a/1") is None
    assert told == expected


@pytest.mark.parametrize(
    ("bound_to", "configured", "is_taken"),
    [
        ("127.0.0.1", "127.0.0.1", True),
        ("127.0.0.1", "127.0.0.2", False),
        ("127.0.0.1", "0.0.0.0", False),
        ("0.0.0.0", "0.0.0.0", True),
        ("0.0.0.0", "::", False),
        ("::", "0.0.0.0", True),
        ("::", "127.0.0.1", False),
        ("::1", "0.0.0.0", False),
    ],
)
def test_a_socket_on_all_addresses_of_both_families_stands_for_one_on_all_of_ipv4(bound_to, configured, is_taken):
    sockets = Sockets([NamedSocket("tidegate.socket", SimpleNamespace(getsockname=lambda: (bound_to, 9092, 0, 0)))])
    sockets.keep_only([(bound_to, range(9092, 9093))])
    assert (sockets.take(HostPort(configured, 9092), "admin") is not None) is is_taken


@pytest.mark.logs("from systemd is not in the configuration")
def test_sockets_that_the_configuration_no_longer_has_are_closed(inherit, caplog):
    sockets, bound, told = inherit("own/admin", "own/node/a/1", "own/node/a/2", "tidegate.socket")
    first = port_of(bound[0])
    sockets.keep_only(iter([(HOST, range(first, first + 1)), ("127.0.0.2", range(first, first + 2))]))
    assert are_open(bound) == [True, False, False, False]
    assert [each.name for each in sockets.unused] == ["own/admin"]
    assert told == ["remove own/node/a/1", "remove own/node/a/2"]
    assert caplog.messages == [f"the socket at {HOST}:{first + 3} from systemd is not in the configuration"]


@pytest.mark.parametrize("was_in_use", [False, True])
def test_unused_sockets_of_a_socket_unit_stay_until_the_end_and_ours_do_not(inherit, was_in_use):
    sockets, bound, told = inherit("own/node/a/1", "unit/node/a/2")
    if was_in_use:
        for number, each in enumerate(bound, 1):
            sockets.give_back(sockets.take(HostPort(HOST, port_of(each)), f"node/a/{number}"))
    else:
        sockets.drop_own()
    assert (are_open(bound), told) == ([False, True], ["remove own/node/a/1"])
    sockets.close()
    assert (are_open(bound), sockets.unused) == ([False, False], [])


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux shuts a listening socket down")
@pytest.mark.parametrize(("name", "listens"), [("own/admin", False), ("tidegate.socket", True)])
def test_the_copy_that_systemd_has_stops_listening_only_if_the_socket_is_ours(inherit, name, listens):
    sockets, (bound,), _ = inherit(name)
    with bound.dup() as copy:
        sockets.keep_only([])
        assert copy.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN) == listens
