"""Recognises the addresses at which the sidecar would connect to itself instead of a broker."""

import socket
from collections.abc import Set
from ipaddress import IPv4Address, IPv6Address, ip_address


def is_own(own: Set[tuple[str, int]], host: str, port: int) -> bool:
    """Returns whether an IP address and port lead to the sidecar itself. ``own`` contains the addresses that the
    sidecar listens on.
    """
    return any(own_port == port and _accepts(_unmapped(own_host), _destination(host)) for own_host, own_port in own)


def _accepts(bound: IPv4Address | IPv6Address, destination: IPv4Address | IPv6Address) -> bool:
    # A socket at `::` accepts IPv4 too, but a socket at `0.0.0.0` does not accept IPv6.
    is_wildcard = bound.is_unspecified and bound.version >= destination.version
    return bound == destination or (is_wildcard and _is_local(destination))


def _destination(host: str) -> IPv4Address | IPv6Address:
    """Returns the IP address that a connection to ``host`` reaches. For a wildcard address, that is loopback."""
    address = _unmapped(host)
    return ip_address("127.0.0.1" if address.version == 4 else "::1") if address.is_unspecified else address


def _unmapped(host: str) -> IPv4Address | IPv6Address:
    address = ip_address(host)
    return (isinstance(address, IPv6Address) and address.ipv4_mapped) or address


def _is_local(address: IPv4Address | IPv6Address) -> bool:
    try:
        with socket.socket(socket.AF_INET if address.version == 4 else socket.AF_INET6, socket.SOCK_DGRAM) as local:
            local.bind((str(address), 0))
            # With Linux's `ip_nonlocal_bind`, any address can be bound, but only a local one can be the source of a
            # route. Connecting a UDP socket sends nothing.
            local.connect(local.getsockname())
    except OSError:
        return False
    return True
