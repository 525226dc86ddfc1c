"""Checks whether a client's bootstrap servers match the brokers of its `Factory`. It makes no DNS lookups."""

import logging
from collections.abc import Collection, Iterable
from contextlib import suppress

from tidegate.client_libraries.client_options.reading import ClientOptions, uses_tls

log = logging.getLogger("tidegate.factory")


def check_brokers(client: ClientOptions, known: Collection[str]) -> bool:
    """Checks that at least one of the client's bootstrap servers is in `known`, the list of the factory's brokers.
    Returns True if the check passes, and False if the client sets no bootstrap servers.

    Raises:
        ValueError: the client lists brokers, but none of them is in `known`.
    """
    if not client.brokers:
        return False
    if not set(client.brokers).isdisjoint(known) or _normalized(client.brokers) & _normalized(known):
        return True
    raise ValueError(
        f"{client.brokers_option} names none of this factory's brokers: name one of them, leave the option out, or "
        "use another factory for another cluster"
    )


def warn_of_tls_prefix(option: str, brokers: Iterable[str], protocol: str | None) -> None:
    """Logs a warning if a broker's address begins with `SSL://` or `SASL_SSL://` although the security protocol
    `protocol` does not use TLS.

    `protocol` is the security protocol with which the sidecar connects to the brokers.
    """
    prefixes = (address.partition("://")[0].upper() for address in brokers if "://" in address)
    if not uses_tls(protocol) and (prefix := next(filter(uses_tls, prefixes), None)):
        log.warning(
            "%s has the prefix %s://, which is ignored: the sidecar connects in plaintext, without TLS. "
            "Set security.protocol (or security_protocol) to %s, or remove the prefix",
            option,
            prefix,
            prefix,
        )


def _normalized(addresses: Iterable[str]) -> set[object]:
    from tidegate.config.values import parse_server

    found: set[object] = set()
    for address in addresses:
        with suppress(ValueError):
            found.add(parse_server(address).normalized())
    return found
