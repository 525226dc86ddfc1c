"""Reads the users file for SASL PLAIN. Each line is `name:password`, and a name cannot contain a colon.

Empty lines and lines that start with `#` are ignored. Errors have the number of the line, never its content.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

from tidegate.config.faults import ConfigError, Fault
from tidegate.config.files import read_secret, with_newlines

USERS_MAX: Final = 10_000


def read_users(path: str | Path) -> dict[str, str]:
    """Return the passwords by user name.

    Raises:
        ConfigError: the file cannot be read, or a line is invalid.
    """
    users: dict[str, str] = {}
    for number, line in enumerate(with_newlines(read_secret(path, "users_file")).split("\n"), 1):
        if not line.strip() or line.startswith("#"):
            continue
        name, colon, password = line.partition(":")
        reason = None
        if not (name and colon and password) or "\0" in line:
            reason = "must be NAME:PASSWORD"
        elif name in users:
            reason = "names a user for the second time"
        elif len(users) == USERS_MAX:
            reason = f"exceeds the limit of {USERS_MAX} users"
        if reason is not None:
            raise ConfigError([Fault(name=f"{path}:{number}", reason=reason)])
        users[name] = password
    if not users:
        raise ConfigError([Fault(name=str(path), reason="names no user; it must have a line NAME:PASSWORD")])
    return users
