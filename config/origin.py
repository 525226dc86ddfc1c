"""Records where and in which format the user has written the TLS and login settings for the brokers. Error messages can
then use the setting names that the user knows.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Literal, TypeAlias

Interface: TypeAlias = Literal["config", "options", "python"]
"""How Tidegate was called: with `--config`, with other options on the command line, or from a program."""
Form: TypeAlias = Literal["nothing", "keys", "properties", "client_options"]
"""The format in which the user has written the settings.

- `nothing`: the user has given no settings.
- `keys`: Tidegate's own configuration keys.
- `properties`: a Kafka client's properties.
- `client_options`: the options of the first client that Tidegate's client factory created.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Origin:
    """Records where the user has written the TLS and login settings for the brokers (the section `cluster.security`).
    By default, an `Origin` refers to the YAML file that is passed with `--config`.

    All origins compare equal, because settings have the same meaning wherever they are written.

    Attributes:
        is_command_config: the settings are in the file that `command_config` refers to.
        key_prefix: the enclosing sections that the user has written, such as `cluster.security.`. It is used only
            for the form `keys`.
        option_names: maps librdkafka's property names to the option names of the user's Kafka library. It is None if
            the library uses librdkafka's names, and is used only for the form `client_options`.
    """

    interface: Interface = field(default="config", compare=False)
    form: Form = field(default="keys", compare=False)
    is_command_config: bool = field(default=False, compare=False)
    key_prefix: str = field(default="cluster.security.", compare=False)
    option_names: Mapping[str, str] | None = field(default=None, compare=False)
