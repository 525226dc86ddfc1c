"""Whether the brokers that a client names are those of its factory. Resolves no names."""

import logging
from collections.abc import Collection, Iterable
from contextlib import suppress

from tidegate.client_libraries.client_options.reading import ClientOptions, uses_tls

log = logging.getLogger("tidegate.factory")


def check_brokers(client: ClientOptions, known: Collection[str], *, were_given: bool) -> bool:
    """Return whether the client names one of the known brokers; False if it leaves the brokers to the factory.

    Args:
        were_given: the known brokers are from the factory's arguments, not from its first client.

    Raises:
        ValueError: the client names only other brokers.
    """
    if not client.brokers:
        return False
    if not set(client.brokers).isdisjoint(known) or _normalized(client.brokers) & _normalized(known):
        return True
    fault = f"{client.brokers_option} names none of this factory's brokers"
    if were_given and client.dialect.brokers[0] not in client.given:
        # Released factories have replaced librdkafka's alias without looking at it.
        log.warning("%s, and is ignored", fault)
        return False
    raise ValueError(f"{fault}: name one of them, leave the option out, or use another factory for another cluster")


def warn_of_tls_prefix(option: str, brokers: Iterable[str], protocol: str | None) -> None:
    """Warn if an address begins with `SSL://` or `SASL_SSL://`, but the sidecar connects with this protocol."""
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
