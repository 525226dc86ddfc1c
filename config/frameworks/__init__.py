"""Finds the brokers and the login that a Spring Boot or Quarkus application takes from its configuration.

    application, other_frameworks    which framework it is
    command_line                     what the arguments of the command may set
    spring_config, quarkus_config    which value a name has, by files, profiles and variables
    spring_kafka, quarkus_kafka      the settings of each of the application's clients, under Kafka's names
    clients                          which of them the sidecar takes
    own_prefixes                     whether a protocol that the framework does not read is for the same brokers
    own_selection                    whether another framework's own selection of files settles the doubts
    unused_protocols                 which protocols deserve a warning if the result is plaintext

Only what ordinary projects use is followed. Whatever else could set a value gives it a `doubt`, and a setting with a
doubt is refused if it is needed. tests/differential/test_frameworks.py compares the results with the frameworks' own.

Read `application` first; a file passes through the table from top to bottom. The values come from `sources`,
`application_yaml`, `snake_yaml` and `placeholders`, and for Spring from `spring_binding` and `spring_profiles`.
"""

from __future__ import annotations

import os
from collections.abc import Sequence

from tidegate.config.clients.properties import PropertiesFile, Property


def client_properties(
    file: PropertiesFile, *, needs_servers: bool = False, command: Sequence[str] = (), warned: set[str] | None = None
) -> dict[str, Property]:
    """Return the properties of a client, under Kafka's names; those of a plain client's file as they are.

    Args:
        needs_servers: no brokers are named elsewhere. Otherwise a doubt about the file's is only a warning.
        command: the arguments of the application, if they are known.
        warned: receives the warnings that are logged.

    Raises:
        ConfigError: a file is invalid, or the brokers or the login depend on something that is not followed.
    """
    if not file.may_be_of_application:
        return file.of_client()
    # Imported here: the sidecar of a plain client starts sooner, and does without a parser of YAML.
    from tidegate.config.frameworks.application import application_properties

    return application_properties(
        file, os.environ, command, needs_servers=needs_servers, warned=set() if warned is None else warned
    )
