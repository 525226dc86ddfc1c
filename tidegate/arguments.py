"""Checks of the arguments that `Factory` and `wait` share; takes the standard library only."""

from collections.abc import Mapping


def check_security(security: object) -> None:
    """Raises `TypeError` unless it is a mapping, or empty. The message omits the value, which may have a secret."""
    if security and not isinstance(security, Mapping):
        raise TypeError(f"security must be a dict, not {type(security).__name__}; pass a file as command_config")
