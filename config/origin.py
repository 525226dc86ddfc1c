"""Where the user has written the brokers' TLS and login, so that `advice` can name what that user can change."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Literal, TypeAlias

Interface: TypeAlias = Literal["config", "options", "python"]
"""How Tidegate was called: with `--config`, with other options on the command line, or from a program."""
Form: TypeAlias = Literal["nothing", "keys", "properties", "application", "client_options"]
"""How the settings are written: not at all, as Tidegate's keys, as a client's properties, in the file of an
application's framework, or as the options of a factory's first client."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Origin:
    """The origin of a section `cluster.security`; by default a file for `--config`.

    All origins compare equal, because the same settings mean the same wherever they are written.

    Attributes:
        is_command_config: the settings are in the file that `command_config` names.
        key_prefix: of the form `keys`, the sections that the user has written around `protocol`.
        option_names: of the form `client_options`, the library's option for each of librdkafka's properties that it
            has; None if the library uses librdkafka's names.
    """

    interface: Interface = field(default="config", compare=False)
    form: Form = field(default="keys", compare=False)
    is_command_config: bool = field(default=False, compare=False)
    key_prefix: str = field(default="cluster.security.", compare=False)
    option_names: Mapping[str, str] | None = field(default=None, compare=False)
