"""Reads the configuration sources of a Spring Boot or Quarkus application: files, environment variables and
command-line options. Sometimes the sidecar cannot tell whether the application really uses a value. Such a value is
marked as uncertain: its attribute `doubt` holds the reason.

A `Document` is a dict of the properties of one source, or of one part of a file. This module does not decide which
profiles are active, and knows nothing of Kafka.
"""

from __future__ import annotations

import logging
import os
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final, TypeAlias

from tidegate.config.clients.properties import USE_ESCAPES, Property, is_yaml, java_documents, java_options
from tidegate.config.faults import ConfigError, Fault
from tidegate.config.files import IS_UTF_16, NOT_DECODED, read_unmarked
from tidegate.config.frameworks.application_yaml import Dialect, read_application_yaml
from tidegate.config.frameworks.command_line import COMMAND, assignments
from tidegate.config.frameworks.other_frameworks import OtherFramework

log = logging.getLogger("tidegate.config")

Document: TypeAlias = dict[str, Property]

SUFFIXES: Final = (".yaml", ".yml", ".properties")
"""The suffixes of configuration files. If two file names differ only in the suffix, Spring prefers the suffix that is
later in this list.
"""
FILES_MAX: Final = 200
UNKNOWN: Final = "\0"
"""Stands for a value that is not known."""
NAME_BROKERS: Final = "name the brokers with --bootstrap or cluster.bootstrap_servers"
_OF_APPLICATION: Final = re.compile(r"application(?:-(.+))?\.(?:ya?ml|properties)")
_SELECTION: Final = re.compile(
    r"(?:^|[\s=,'\"])(?:--|-D)?(spring[._](?:profiles|config)[\w.-]+|spring-boot\.run\.profiles"
    r"|quarkus[._](?:profile|config[\w.]+))=['\"]?([^\s'\"]*)|\b(quarkus[: ]?dev)\b",
    re.IGNORECASE,
)
_OF_PROFILES: Final = re.compile(r"spring\.profiles\.(active|include|default)|quarkus\.profile")
_OVERRIDES: Final = (
    "overrides the file's brokers or login, but the sidecar cannot use a value from there; set it in the file or "
    "in the sidecar's environment, and give the command {bootstrap} as its brokers"
)
_RUNS_TESTS: Final = re.compile(
    r"(?:^|[\s/])(?:mvn[wd]?|gradlew?|quarkus)\s(?:[^;&|]{0,4096}?[\s:])?"
    r"(?:test|integration-test|package|verify|install|check|build|quarkusTest)(?![^\s;&|])"
)
"""Matches the command line of a build tool whose goal includes running the tests."""
_YAML_SUFFIXES: Final = (".yaml", ".yml")
_ENCODINGS: Final = {"spring": "latin-1", "quarkus": "utf-8", "unknown": "ascii"}
"""The encoding of a properties file, for each `Dialect`."""
_NOT_ASCII: Final = (
    "has a value that is not ASCII, and the sidecar cannot tell in which encoding the application reads it; "
    f"{USE_ESCAPES}"
)
_AS_UTF_8: Final = ". Quarkus reads UTF-8, so for Quarkus set QUARKUS_PROFILE to its profile, such as prod"
_OPTION_FOR: Final = {
    "spring-boot.run.profiles": "spring.profiles.active",
    "spring.config.additional.location": "spring.config.additional-location",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Application:
    """The inputs from which the sidecar works out an application's settings. They are the application's configuration
    file (which the user has given to the sidecar), its environment variables and its command line.

    Attributes:
        command: the command line of the program that is run, if any.
        passed_on: the `profile_options` that are assumed to reach the application. None if no assumption is made.
        other_framework: set if the project clearly uses neither Spring Boot nor Quarkus, whatever `dialect` says.
        shows_framework: a key in the application's files belongs to a framework. Otherwise the `dialect` is a guess
            from the variables or the command, or is unknown.
        shows_quarkus: the application's files have a `quarkus.*` key, or a key with a prefix such as `%prod.`.
        needs_servers, prefers_servers: see `client_properties`.
        selected: the profiles that the other framework is assumed to use, with the highest priority last. None if
            the profiles are selected by Quarkus's rules.
        default_profiles: the profiles that are assumed if none of Quarkus's settings selects a profile.
        warnings: the warnings that have been logged.
    """

    file: Path
    content: bytes
    dialect: Dialect
    environment: Mapping[str, str]
    command: Sequence[str] = ()
    passed_on: Sequence[Property] | None = None
    other_framework: OtherFramework | None = None
    shows_framework: bool = True
    shows_quarkus: bool = False
    needs_servers: bool = False
    prefers_servers: bool = False
    selected: tuple[str, ...] | None = None
    default_profiles: tuple[str, ...] = ()
    warnings: set[str] = field(default_factory=set)

    @property
    def has_usual_name(self) -> bool:
        """Whether the configuration file has a standard name, such as `application.yaml` or `application-prod.yaml`.

        A framework finds such a file automatically, and also reads the other `application` files.
        """
        return has_usual_name(self.file)

    @property
    def named_profile(self) -> str | None:
        """The name of the profile that appears in the configuration file's name, such as `prod` for
        `application-prod.yml`. None if the file's name contains no profile.

        A user who gives such a file to the sidecar wants that profile.
        """
        return found[1] if (found := _OF_APPLICATION.fullmatch(self.file.name)) else None

    @property
    def runs_tests(self) -> bool:
        """Whether the application's command line runs tests, as `mvn test` does.

        Tests have their own configuration files and their own profile.
        """
        line = " ".join(self.command)
        return bool(_RUNS_TESTS.search(line)) and not re.search(r"-DskipTests(?!=false)|-x test\b", line)

    def of_tests(self) -> list[Document]:
        """Return the properties from the configuration files of the application's tests, such as
        `test/resources/application.yaml`. Return an empty list if the application's command line does not run tests.

        Every returned property is marked as uncertain.
        """
        folder = self.file.parent.parent if self.file.parent.name == "config" else self.file.parent
        if not (self.runs_tests and folder.parts[-2:] == ("main", "resources")):
            return []
        folder = folder.parent.parent / "test" / "resources"
        files = [file for file in (*listed(folder), *listed(folder / "config")) if has_usual_name(file)]
        return [document for file in files[:FILES_MAX] for document in self.read_unfollowed(file, None, ELSEWHERE)]

    def listed_files(self) -> list[Path]:
        """Return the paths of the additional configuration files that a variable such as `MICRONAUT_CONFIG_FILES`
        names.

        A `classpath:` location is looked up in the folder of the given file.
        """
        lists = self.other_framework.file_lists if self.other_framework else ()
        return [
            self.file.parent / found[1] if (found := re.fullmatch("classpath:/*(.*)", name)) else Path(name)
            for names in lists
            for name in names[:FILES_MAX]
        ]

    def read(self, file: Path, suffix: str | None = None) -> list[Document]:
        """Parse a properties or YAML file, and return its properties as a list of dicts. The list has one dict for each
        document in the file (in YAML, `---` separates documents).

        The list is empty if the file does not exist.
        """
        if file == self.file:
            return self._parse(self.content, file, is_yaml(self.content, file.name))
        if not os.path.isfile(file):
            return []
        return self._parse(read_unmarked(file), file, (suffix or file.suffix) in _YAML_SUFFIXES)

    def read_unfollowed(self, file: Path, suffix: str | None, doubt: Fault) -> list[Document]:
        """Parse a file that the application might read, and mark all its properties as uncertain, with the reason
        `doubt`.

        If the file cannot be read, log a warning and return an empty list. But raise `ConfigError` for YAML in UTF-16,
        because the application can read such a file, and may find other brokers there.
        """
        try:
            return [doubted(document, doubt) for document in self.read(file, suffix)]
        except ConfigError as error:
            if error.faults[0].reason == IS_UTF_16 and (suffix or file.suffix) in _YAML_SUFFIXES:
                raise
            self.warn(f"{error}; if the application has brokers or a login there, the sidecar does not use them")
            return []

    def variables(self) -> Document:
        """Return the environment variables as `Property` objects, by name."""
        return {name: Property(source=name, line=None, key=name, value=text) for name, text in self.environment.items()}

    def options(self) -> Document:
        """Return the settings that are passed to the application as options. They come from the command line
        (`--key=value` or `-Dkey=value`), and from `-D` options in environment variables such as `JAVA_OPTS`.

        Every setting is marked as uncertain, because a start script might not pass it on to the application. If
        `passed_on` is set, the only profile options in the result are those in `passed_on`, and they are not marked as
        uncertain.
        """
        found = {each.key: each for each in self._selections()}
        if self.passed_on is not None:
            found = {key: each for key, each in found.items() if not _OF_PROFILES.fullmatch(key)}
            found |= {each.key: replace(each, doubt=None) for each in self.passed_on}
        return self._with_overrides(found, of_variables=False)

    def command_variables(self) -> Document:
        """Return the environment variables that the command line itself sets, as in `env NAME=value java ...`. All of
        them are marked as uncertain.
        """
        return self._with_overrides({}, of_variables=True)

    def profile_options(self) -> list[Property]:
        """Return the application's options that select profiles, such as `--spring.profiles.active`. Each returned
        option is marked as uncertain. The option with the highest priority comes last.
        """
        return [each for each in dict.fromkeys(self._selections()) if _OF_PROFILES.fullmatch(each.key)]

    def warn(self, text: str) -> None:
        """Log a warning, unless the same warning has already been logged.

        The files may be read several times.
        """
        if text not in self.warnings:
            self.warnings.add(text)
            log.warning("%s", text)

    def warn_of_import(self, setting: Property) -> None:
        """Log a warning that `setting` imports configuration that the sidecar cannot read."""
        reason = (
            "imports settings that the sidecar cannot read; if they have brokers or a login, the sidecar does "
            "not use them"
        )
        self.warn(str(at(setting, reason)))

    def _selections(self) -> list[Property]:
        """Return the application's options that can select its profiles or its configuration files, such as
        `--spring.profiles.active`. Each returned option is marked as uncertain.

        They are the `-D` options from environment variables such as `JAVA_OPTS`, and the options in the command that
        select profiles or configuration files.
        """
        found = list(java_options(self.environment))
        if self.runs_tests:
            found.append(Property(source=COMMAND, line=None, key="quarkus.profile", value="test"))
        for name, value, dev_mode in _SELECTION.findall(" ".join(self.command)):
            key = "quarkus.profile" if dev_mode else name.lower().replace("_", ".")
            key = _OPTION_FOR.get(key, key)
            found.append(Property(source=COMMAND, line=None, key=key, value="dev" if dev_mode else value))
        variable = "SPRING_PROFILES_ACTIVE" if self.dialect == "spring" else "QUARKUS_PROFILE"
        reason = (
            "sets a profile, brokers or a login, but the sidecar cannot use a value from there; set an "
            f"environment variable, such as {variable}"
        )
        return [with_doubt(each, reason) for each in found]

    def _with_overrides(self, found: Document, *, of_variables: bool) -> Document:
        """Add the settings from the application's command line to the dict `found`, and return that dict. Each added
        setting is marked as uncertain.

        If `of_variables` is true, the environment variables that the command sets are added. Otherwise the command's
        options are added.

        Settings of any name are added, because a placeholder can refer to any name. Only the settings that select
        profiles or files are skipped.
        """
        for key, value, is_variable in assignments(self.command):
            if is_variable == of_variables and not _SELECTION.match(f"{key}="):
                is_repeated = key in found and found[key].value != value
                setting = Property(source=COMMAND, line=None, key=key, value="")
                found[key] = replace(setting, value=UNKNOWN if is_repeated else value, doubt=setting.fault(_OVERRIDES))
        return found

    def _parse(self, content: bytes, file: Path, as_yaml: bool) -> list[Document]:
        if as_yaml:
            return read_application_yaml(content.decode(errors="replace"), str(file), self.dialect)
        may_be_quarkus = self.dialect == "unknown" and self.other_framework is None
        has_profile = self.environment.get("QUARKUS_PROFILE", "").strip() not in ("", "none")
        dialect = "quarkus" if may_be_quarkus and has_profile else self.dialect
        documents = java_documents(content, str(file), _ENCODINGS[dialect])
        if dialect != "unknown":
            return documents
        reason = _NOT_ASCII + (_AS_UTF_8 if may_be_quarkus else "")
        return [
            {key: with_doubt(each, reason) if NOT_DECODED in each.value else each for key, each in document.items()}
            for document in documents
        ]


def has_usual_name(file: Path) -> bool:
    """Return whether the file is a YAML or properties file that is named `application` or `application-PROFILE`."""
    return _OF_APPLICATION.fullmatch(file.name) is not None


def listed(folder: Path) -> list[Path]:
    """Return the sorted entries of a folder, or an empty list if the folder cannot be read."""
    try:
        return sorted(folder.iterdir())
    except (OSError, ValueError):
        return []


def profiles_in(folder: Path, stem: str) -> list[str]:
    """Return the names of the profiles that have a configuration file in `folder`. Such a file is named `STEM-PROFILE`.
    For example, if `stem` is `application`, the file `application-prod.yaml` belongs to the profile `prod`.
    """
    stems = (file.stem for file in listed(folder) if file.suffix in SUFFIXES and file.stem.startswith(f"{stem}-"))
    return list(dict.fromkeys(each.removeprefix(f"{stem}-") for each in stems))[:FILES_MAX]


def is_same(one: Path, other: Path) -> bool:
    """Return whether two paths refer to the same file or folder, after symbolic links are resolved."""
    return os.path.realpath(one) == os.path.realpath(other)


def at(setting: Property, reason: str) -> Fault:
    """Return a `Fault` (a configuration error) that points to the file and line of `setting`. `reason` is the error
    message.

    The setting's key is left out, because the application might have put any text into it.
    """
    return Fault(name=setting.source, line=setting.line, reason=reason)


def place(setting: Property) -> str:
    """Return where the setting is defined, as `FILE:LINE` or as the name of an environment variable."""
    return str(at(setting, ""))


def with_doubt(setting: Property, reason: str) -> Property:
    """Return a copy of the setting that is marked as uncertain, with `reason` as the explanation.

    A setting that is already uncertain keeps its earlier reason. An uncertain setting is refused if the sidecar needs
    it.
    """
    return replace(setting, doubt=setting.doubt or at(setting, reason))


def ambiguous(setting: Property, reason: str) -> Property:
    """Return a copy of `setting` that is marked as uncertain, and whose value is the constant `UNKNOWN`. Use this if
    the setting has several possible values.

    `UNKNOWN` equals no real value, so `first` cannot drop the doubt because another source has the same value.
    """
    return replace(with_doubt(setting, reason), value=UNKNOWN)


def doubted(document: Document, doubt: Fault | None) -> Document:
    """Return a copy of `document`, a dict of properties, with every property marked as uncertain for the reason
    `doubt`.

    If `doubt` is None, `document` is returned unchanged. If `doubt` names no file, each property gets a doubt with its
    own file and line.
    """
    if doubt is None:
        return document
    return {key: replace(each, doubt=doubt if doubt.name else at(each, doubt.reason)) for key, each in document.items()}


def first(candidates: Iterable[Property]) -> Property | None:
    """Choose the value of a property that is set in several configuration sources, and return the chosen value.
    `candidates` has the values from these sources, with the highest priority first.

    The result is normally the first candidate that is certain. But if an uncertain candidate comes before it and has a
    different value, the uncertain candidate is returned, because the application might use it. If all candidates are
    uncertain, one of them is returned.
    """
    doubtful: list[Property] = []
    for each in candidates:
        if each.doubt is None:
            return next((other for other in doubtful if other.value != each.value), each)
        doubtful.append(each)
    return next((other for other in doubtful if other.value != doubtful[0].value), next(iter(doubtful), None))


def split(setting: Property | None) -> list[str]:
    """Split the setting's value at commas, and return the entries that are not empty, without surrounding
    whitespace.
    """
    return [entry.strip() for entry in setting.value.split(",") if entry.strip()] if setting else []


ELSEWHERE: Final = Fault(
    name="", reason="is in another file that the application may read, and may change its profile, brokers or login"
)
"""The doubt for a file that the application may or may not read, depending on where and how it is started."""
