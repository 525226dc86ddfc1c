"""Finds the Kafka brokers and the login settings in the configuration of a Spring Boot or Quarkus application.

    application, other_frameworks    detect the framework
    interpretations                  tries each framework and profile that may apply, and compares the results
    command_line                     finds the settings in the arguments of the application's command
    spring_config, quarkus_config    find the value of a property, from files, profiles and environment variables
    spring_kafka, quarkus_kafka      list the settings of each Kafka client of the application, under Kafka's names
    clients                          chooses the client whose settings the sidecar uses
    own_prefixes                     decides whether a protocol that the framework does not read is for the same brokers
    unused_protocols                 warns of unused secure protocols if the result is plaintext

This package supports only the features that ordinary projects use. If anything else could change a value, the
`Property` gets a `doubt`, which is the reason why its value is uncertain. A setting with a doubt is refused if the
sidecar needs it. tests/differential/test_frameworks.py compares the results with those of the real frameworks.

Read `application` first. A file passes through the modules of the table from top to bottom. The values come from
`sources`, `application_yaml`, `snake_yaml` and `placeholders`, and for Spring from `spring_binding` and
`spring_profiles`.
"""

from __future__ import annotations

import os
from collections.abc import Sequence

from tidegate.config.clients.properties import PropertiesFile, Property


def client_properties(
    file: PropertiesFile,
    *,
    needs_servers: bool = False,
    prefers_servers: bool = False,
    command: Sequence[str] = (),
    warned: set[str] | None = None,
) -> dict[str, Property]:
    """Return the Kafka client properties that a configuration file defines. If the file is for a framework such as
    Spring Boot, its keys are converted to Kafka's property names. If the file is for a plain Kafka client, its
    properties are returned unchanged.

    Args:
        needs_servers: the brokers are not configured anywhere else. If False, uncertain brokers in the file cause only
            a warning.
        prefers_servers: the caller can do without the file's brokers, but uses them if there are any.
        command: the application's command line, if it is known.
        warned: a set to which the logged warnings are added.

    Raises:
        ConfigError: a file is invalid, or the brokers or the login depend on a feature that is not supported.
    """
    if not file.may_be_of_application:
        return file.of_client()
    # This import is late, so that the sidecar of a client without a framework starts sooner and loads no YAML parser.
    from tidegate.config.frameworks.application import application_properties

    return application_properties(
        file,
        os.environ,
        command,
        needs_servers=needs_servers,
        prefers_servers=prefers_servers,
        warned=set() if warned is None else warned,
    )
