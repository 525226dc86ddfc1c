"""Checks of the arguments that `Factory` and `wait` share; takes the standard library only."""

from collections.abc import Iterable, Mapping


def check_security(security: object) -> None:
    """Raises `TypeError` unless it is a mapping, or empty. The message omits the value, which may have a secret."""
    if security and not isinstance(security, Mapping):
        raise TypeError(f"security must be a dict, not {type(security).__name__}; pass a file as command_config")


def address_mappings(address_map: Iterable[str]) -> list[str]:
    """Returns the entries of `address_map`; raises `TypeError` for one text, or a dict, whose keys they would be."""
    if isinstance(address_map, str | Mapping):
        raise TypeError('address_map must be a list, such as ["kafka-1:9092=127.0.0.1:9092"]')
    return list(address_map)
