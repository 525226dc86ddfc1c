"""Detects which framework, such as Spring Boot or Quarkus, a configuration file is for. It then finds the properties
that the application would pass to its Kafka clients. A setting is marked as uncertain (`Property.doubt`) if the sidecar
cannot tell which value the application uses.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import chain, combinations
from pathlib import Path
from typing import Final

from tidegate.config.clients.properties import PropertiesFile, Property, is_yaml
from tidegate.config.faults import ConfigError
from tidegate.config.files import read_unmarked, with_newlines
from tidegate.config.frameworks import quarkus_config, quarkus_kafka, spring_config, spring_kafka
from tidegate.config.frameworks.application_yaml import Dialect, read_application_yaml
from tidegate.config.frameworks.clients import (
    OF_LOGIN,
    PLAIN_FILE,
    PROTOCOL,
    SERVERS,
    Client,
    Reading,
    Settings,
    choose,
)
from tidegate.config.frameworks.command_line import assignments
from tidegate.config.frameworks.interpretations import agreed_reading
from tidegate.config.frameworks.other_frameworks import MICRONAUT, OtherFramework, find_other_framework
from tidegate.config.frameworks.own_prefixes import is_secure, own_protocol
from tidegate.config.frameworks.sources import (
    FILES_MAX,
    NAME_BROKERS,
    SUFFIXES,
    Application,
    at,
    first,
    has_usual_name,
    listed,
)


def _top_level(words: str) -> re.Pattern[str]:
    return re.compile(rf"""^["']?(?:{words})["']?(?:\.|[ \t]*:)|^[ \t]+(?:{words})\.[^\s:=]*[ \t]*=""", re.MULTILINE)


_OF_SPRING: Final = _top_level("spring")
_OF_MICROPROFILE: Final = _top_level("mp|kafka-streams")
_OF_PROFILE: Final = _top_level(r"""%[\w,-]+(?:\.(?:kafka|mp|kafka-streams)|(?=["']))""")
_OF_QUARKUS: Final = _top_level(r"(?:%[\w,-]+\.)?quarkus")
_OF_ANY: Final = _top_level("kafka")
_HIDDEN_TOP_LEVEL: Final = re.compile(r"(?:\A|^---)(?:[ \t]*+(?:#.*)?\n)*+[ {]", re.MULTILINE)
"""Matches a YAML document whose first key is indented, or is inside braces."""
_KEY_START: Final = 100
"""The number of characters at the start of a key that are enough to recognise its framework."""
_SETS_SPRINGS_KAFKA: Final = re.compile(r"spring[._](kafka|cloud[._]stream)[._]", re.IGNORECASE)
_MISPLACED: Final = "is not where the framework looks for it, so TLS and SASL are not used"
_PROFILE_OPTIONS_MAX: Final = 3


def application_properties(
    given: PropertiesFile,
    environment: Mapping[str, str],
    command: Sequence[str],
    *,
    needs_servers: bool,
    prefers_servers: bool,
    warned: set[str],
) -> dict[str, Property]:
    """Read an application's configuration file, and return the properties of its Kafka clients. The framework's keys
    are converted to Kafka's property names.

    If the file belongs to no framework, its properties are returned unchanged.

    Args:
        warned: a set to which the logged warnings are added.

    Raises:
        ConfigError: the file's syntax is invalid, or the brokers or the login depend on an unsupported feature or
            on a guessed profile.
    """
    file, content = Path(given.name), given.content
    texts = _texts(file, content)
    dialect, other = _framework(file, content, texts, environment, command)
    plain = {} if is_yaml(content, file.name) else given.of_client()
    is_evident = has_usual_name(file) or any(key.startswith(("spring.kafka.", "quarkus.", "mp.")) for key in plain)
    is_plain = PROTOCOL in plain or (SERVERS in plain and dialect == "unknown" and f"kafka.{PROTOCOL}" not in plain)
    if dialect is None or (is_plain and not (is_evident and dialect != "unknown")):
        return plain
    application = Application(
        file=file,
        content=content,
        dialect=dialect,
        environment=environment,
        command=command,
        other_framework=other,
        shows_framework=_shows_framework(file, texts),
        shows_quarkus=_has_key(texts, _OF_QUARKUS, _OF_PROFILE),
        needs_servers=needs_servers,
        prefers_servers=prefers_servers,
        warnings=warned,
    )
    reading = agreed_reading(application, partial(_read, plain=plain))
    for warning in reading.warnings:
        application.warn(warning)
    return reading.settings


def _read(application: Application, plain: Settings) -> Reading:
    """Read the application's configuration, and return the bootstrap servers, the login settings and any warnings.
    Raise `ConfigError` if the sidecar needs a setting that is marked as uncertain.

    The result comes from the first group of `_candidates` that sets brokers or a security protocol.

    Args:
        plain: the file's properties, as a Kafka client without a framework would read them.
    """
    warnings: list[str] = []
    # The later groups come from keys that only the application's code reads. They are used only if the framework's own
    # keys set neither brokers nor a protocol.
    *candidates, (unknown,) = _candidates_for_any_options(application) or _candidates(application)
    for index, clients in enumerate(candidates):
        if any(SERVERS in each.settings or PROTOCOL in each.settings for each in clients):
            found = choose(clients, warnings.append, needs_servers=application.needs_servers)
            if PROTOCOL not in found and (index > 0 or application.dialect == "unknown"):
                _refuse_protocol(unknown)
            # If a protocol was found, it is certain, and the other keys may belong to a second cluster.
            others = [] if PROTOCOL in found else [each for own in candidates[index + 1 :] for each in own]
            ignored = _first_secure(each.settings.get(PROTOCOL) for each in (*others, unknown))
            if ignored and not _first_secure(each.settings.get(PROTOCOL) for each in clients):
                warnings.append(str(ignored.fault(_MISPLACED)))
            return Reading(found, warnings)
    # `client_settings` refuses what looks like a login in the wrong place.
    choose(candidates[0], warnings.append, needs_servers=False)
    _refuse_protocol(unknown)
    if ignored := unknown.settings.get(PROTOCOL):
        warnings.append(str(ignored.fault(_MISPLACED)))
    found = {key: each for key, each in plain.items() if not re.match(r"%|spring\.", key) and key != SERVERS}
    return Reading(found, warnings)


def _first_secure(protocols: Iterable[Property | None]) -> Property | None:
    """Return the first `security.protocol` property in `protocols` that selects TLS or SASL. Return None if there is no
    such property.

    A property with an uncertain value is treated as if it selected TLS or SASL, unless the value is empty or PLAINTEXT.
    """
    return next(filter(is_secure, protocols), None)


def _refuse_protocol(unknown: Client) -> None:
    if unknown.is_main and (protocol := unknown.settings.get(PROTOCOL)):
        reason = (
            "has a prefix that only the application knows, so the sidecar would connect without TLS or SASL; "
            f"{PLAIN_FILE}"
        )
        raise ConfigError([protocol.fault(reason)])


def _framework(
    file: Path, content: bytes, texts: Sequence[str], environment: Mapping[str, str], command: Sequence[str]
) -> tuple[Dialect | None, OtherFramework | None]:
    """Detect which framework the application uses, such as Spring Boot or Quarkus.

    The result is a pair. Its first value is the `Dialect` in which to read the file, or None for the file of an
    ordinary Kafka client. Its second value describes a framework that is neither Spring Boot nor Quarkus, or is None.

    The keys in the file and in the other files of its folder are checked first. Environment variables are checked last,
    because they may be meant for another project.
    """
    all_texts = [*texts, *_bootstrap_texts(file)]
    if _has_key(texts, _OF_SPRING):
        # A Micronaut project can have keys for Spring's libraries.
        other = find_other_framework(all_texts, environment, command, needs_key=True)
        is_selected = other is not None and other.name == MICRONAUT and (other.selections or other.file_lists)
        return "spring", other if is_selected else None
    if _has_key(texts, _OF_QUARKUS):
        return "quarkus", None
    if _has_key(texts, _OF_MICROPROFILE, _OF_PROFILE):
        # Other frameworks have MicroProfile's keys too.
        return "quarkus", find_other_framework(all_texts, environment, command, needs_key=True)
    if not (is_yaml(content, file.name) or _has_key(texts, _OF_ANY)):
        return None, None
    if other := find_other_framework(all_texts, environment, command, needs_key=False):
        return "unknown", other
    if "QUARKUS_PROFILE" not in environment and any(name.startswith("SPRING_") for name in environment):
        return "spring", None
    sets_springs_kafka = any(_SETS_SPRINGS_KAFKA.match(each.key) for each in assignments(command))
    return "spring" if sets_springs_kafka else "unknown", None


def _has_key(texts: Sequence[str], *patterns: re.Pattern[str]) -> bool:
    return any(pattern.search(text) for pattern in patterns for text in texts)


def _shows_framework(file: Path, texts: Sequence[str]) -> bool:
    """Return whether the application's configuration files contain a key of a known framework, such as Spring Boot.
    `texts` holds the contents of `file` and of the other configuration files in the same folder.
    """
    if _has_key(texts, _OF_SPRING, _OF_QUARKUS, _OF_MICROPROFILE, _OF_PROFILE):
        return True
    return find_other_framework([*texts, *_bootstrap_texts(file)], {}, (), needs_key=True) is not None


def _texts(file: Path, content: bytes) -> list[str]:
    """Return a list with the texts of the application's configuration files. The text of `file` comes first. The other
    texts are from files in the same folder, such as `application-prod.yaml`.

    The other files are read only if the given file is itself named `application` or `application-PROFILE`.
    """
    texts = [_text(file, content)]
    neighbours = [other for other in listed(file.parent) if has_usual_name(other) and other != file]
    for other in neighbours[:FILES_MAX] if has_usual_name(file) else ():
        # This user may have no permission to read the file of an inactive profile.
        with contextlib.suppress(ConfigError):
            texts.append(_text(other, read_unmarked(other)) if other.is_file() else "")
    return texts


def _bootstrap_texts(file: Path) -> list[str]:
    """Return the texts of `bootstrap.yaml`, `bootstrap.yml` and `bootstrap.properties` in the folder of `file`.

    In a Micronaut project, these are often the only files with keys that identify Micronaut.
    """
    texts = []
    for other in (file.with_name(f"bootstrap{suffix}") for suffix in SUFFIXES) if has_usual_name(file) else ():
        with contextlib.suppress(ConfigError):
            texts.append(_text(other, read_unmarked(other)) if other.is_file() else "")
    return texts


def _text(file: Path, content: bytes) -> str:
    """Decode the `content` of a configuration file, and return it as text. In the returned text, every top-level key is
    at the start of a line, so that a regular expression can find the key.

    If a YAML file is indented as a whole, or is written as JSON, its keys are appended as extra lines.
    """
    text = with_newlines(content.decode("latin-1"))
    if _HIDDEN_TOP_LEVEL.search(text) and is_yaml(content, file.name):
        with contextlib.suppress(ConfigError):
            documents = read_application_yaml(content.decode(errors="replace"), str(file), "unknown")
            text += "".join({f"\n{key[:_KEY_START]}=" for document in documents for key in document})
    return text


def _candidates_for_any_options(application: Application) -> list[list[Client]] | None:
    """Return the settings of the application's Kafka clients, without knowing which profile options (such as
    `--spring.profiles.active`) reach the application. Every combination of the options is tried. A setting is marked as
    uncertain if its value depends on the combination.

    This is needed because a start script might pass any subset of these options on to the application. `_candidates`
    computes the result for each combination. Return None if there are no such options or too many, or if the results
    cannot be compared.
    """
    options = application.profile_options()
    # Spring joins the values of an option that is repeated, and all those of `include`.
    places = {each.key if each.key.endswith(".include") else (each.source, each.key) for each in options}
    if not 0 < len(options) <= _PROFILE_OPTIONS_MAX or len(places) < len(options):
        return None
    try:
        found = _candidates(replace(application, passed_on=()))
        for choice in (each for count in range(len(options)) for each in combinations(options, count + 1)):
            other = _candidates(replace(application, passed_on=choice))
            if list(map(len, other)) != list(map(len, found)):
                return None
            found = [
                [_merged_client(ours, theirs, choice[-1]) for ours, theirs in zip(*pair, strict=True)]
                for pair in zip(found, other, strict=True)
            ]
    except ConfigError:
        return None
    return found


def _merged_client(one: Client, other: Client, option: Property) -> Client:
    """Merge `one` and `other`, which are two possible sets of settings for the same Kafka client, and return the
    result. A setting is marked as uncertain if its value differs between the two sets.

    The reason for the uncertainty is taken from `option.doubt`.
    """
    settings = other.settings | one.settings
    for name, setting in settings.items():
        ours, theirs = one.settings.get(name), other.settings.get(name)
        if ours is None or theirs is None or ours.value != theirs.value:
            settings[name] = replace(setting, doubt=setting.doubt or option.doubt)
        else:
            settings[name] = replace(setting, doubt=ours.doubt or theirs.doubt)
    return Client(settings, is_main=one.is_main and other.is_main)


def _candidates(application: Application) -> list[list[Client]]:
    """Return the settings of the Kafka clients that the application's configuration defines. The clients are grouped by
    the prefix of their configuration keys, such as `spring.kafka.*` or `kafka.*`. Each group is one list in the result.

    The first group comes from the framework's own keys. Later groups come from keys that only the application's code
    would read.

    The last group has a single client. Its only setting, if any, is a `security.protocol` with an unknown prefix.
    """
    return _of_spring(application) if application.dialect == "spring" else _of_quarkus(application)


def _of_spring(application: Application) -> list[list[Client]]:
    config = spring_config.load(application)
    keys = dict.fromkeys(key for source in config.sources for key in source.document if OF_LOGIN.fullmatch(key))
    plain = {key: first(each.document[key] for each in config.sources if key in each.document) for key in keys}
    names = [key for source in config.sources for key, each in source.document.items() if each.line]
    own = Client(spring_kafka.own_settings(config), is_main=True)
    known = [spring_kafka.clients(config), [own], _single_client(plain)]
    if server := spring_config.mandatory_server(config):
        _refuse_config_server(application, server, chain(*known))
    return [*known, [own_protocol(names, config.get, chain(*known))]]


def _refuse_config_server(application: Application, server: Property, clients: Iterable[Client]) -> None:
    """Raise `ConfigError` if the sidecar depends on the file for its brokers. The config server that `server` imports
    overrides the application's files, but not its environment variables.
    """
    servers = next((each.settings[SERVERS] for each in clients if SERVERS in each.settings), None)
    if servers and servers.line is None:
        return
    if application.needs_servers or application.prefers_servers:
        reason = (
            "imports settings from a config server, which the sidecar cannot read, and which may name other brokers. "
            f"Either {NAME_BROKERS}, or override each of the file's keys for brokers with its environment variable, "
            "such as SPRING_KAFKA_BOOTSTRAP_SERVERS"
        )
        raise ConfigError([at(server, reason)])


def _of_quarkus(application: Application) -> list[list[Client]]:
    config = quarkus_config.Config(application)
    plain = {key: config.raw(key) for key in config.names() if OF_LOGIN.fullmatch(key)}
    known = [quarkus_kafka.clients(config, is_quarkus=application.dialect == "quarkus"), _single_client(plain)]
    return [*known, [own_protocol(config.names(), config.get, chain(*known))]]


def _single_client(found: Mapping[str, Property | None]) -> list[Client]:
    settings: Settings = {key: replace(each, key=key) for key, each in found.items() if each}
    return [Client(settings, is_main=True)]
