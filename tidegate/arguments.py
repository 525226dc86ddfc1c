"""Checks the arguments that `Factory`, `wait` and `sidecar_for` share. It imports only the standard library."""

from collections.abc import Iterable, Mapping


def check_security(security: object) -> None:
    """Raises `TypeError` if the argument `security` is not a mapping. An empty value, such as None, is accepted.

    The message omits the value, because the value may contain a secret.
    """
    if security and not isinstance(security, Mapping):
        raise TypeError(f"security must be a dict, not {type(security).__name__}; pass a file as command_config")


def check_broker_count(brokers: object) -> None:
    """Raises `TypeError` or `ValueError` if the argument `brokers` is not a positive number."""
    if not isinstance(brokers, int):
        raise TypeError("brokers must be a number; their addresses belong in bootstrap")
    if brokers < 1:
        raise ValueError("brokers must be at least 1")


def address_mappings(address_map: Iterable[str]) -> list[str]:
    """Returns the entries of `address_map` as a list. Raises `TypeError` if `address_map` is a string or a mapping.

    Iterating over a string or a mapping would silently yield its characters or its keys.
    """
    if isinstance(address_map, str | Mapping):
        raise TypeError('address_map must be a list, such as ["kafka-1:9092=127.0.0.1:9092"]')
    return list(address_map)
