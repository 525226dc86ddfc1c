"""Finds the value of a property in a Quarkus application, by the rules of SmallRye Config. A profile is a named variant
of the configuration, such as `prod`. Its values are in a profile file (`application-prod.yaml`) or in keys with a
prefix (`%prod.`). A value is marked as uncertain if the sidecar cannot tell whether the application uses it.

If several sources set a property, the source with the highest ordinal (priority) wins.

The files in the folder of the given file are trusted. Values from other folders and from imported files are only marked
as uncertain (`Property.doubt`). The files of other frameworks are read by the same rules, but with the profiles
in `Application.selected`.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from dataclasses import replace
from itertools import islice, pairwise
from pathlib import Path
from typing import Final, NamedTuple

from tidegate.config.clients.properties import Property
from tidegate.config.faults import ConfigError, Fault
from tidegate.config.files import read_bytes
from tidegate.config.frameworks.other_frameworks import HELIDON, OtherFramework
from tidegate.config.frameworks.placeholders import Placeholders
from tidegate.config.frameworks.sources import (
    ELSEWHERE,
    FILES_MAX,
    SUFFIXES,
    UNKNOWN,
    Application,
    Document,
    ambiguous,
    at,
    doubted,
    first,
    is_same,
    listed,
    place,
    profiles_in,
    split,
    with_doubt,
)

_PROFILES_MAX: Final = 100
_PROFILE_ORDINAL: Final = 270
"""The ordinal of another framework's profile files. It is above the ordinals of the main files, and below those of
environment variables.
"""
_MICROPROFILE: Final = "microprofile-config"
_UNREAD_SUFFIXES: Final = (".toml", ".groovy", ".json", ".conf")
_OF_SERVER: Final = re.compile(r"quarkus\.(kubernetes-config|spring-cloud-config|consul-config)\.enabled")


def as_variable(name: str) -> str:
    """Return the name of the environment variable that sets a property, for example `KAFKA_BOOTSTRAP_SERVERS`."""
    return re.sub("[^A-Za-z0-9]", "_", name).upper()


def _mentions_brokers(file: Path) -> bool:
    try:
        content = read_bytes(file) if file.is_file() else b""
    except ConfigError:
        return False
    return b"kafka" in content and b"bootstrap" in content


def _in_any_format(folder: Path, stem: str) -> list[Path]:
    return [file for suffix in SUFFIXES if os.path.isfile(file := folder / f"{stem}{suffix}")]


class _Source:
    """The properties from one source, such as a file or the environment variables. The attribute `ordinal` is the
    source's priority: if two sources set the same property, the higher ordinal wins.
    """

    def __init__(self, ordinal: float, documents: list[Document], *, of_variables: bool = False) -> None:
        self.ordinal = ordinal
        self.of_variables = of_variables
        self.document = {key: each for document in documents for key, each in document.items()}
        self._by_name: dict[str, list[Property]] = {}
        for key, each in self.document.items():
            profiles, _, name = key.partition(".")
            if of_variables:
                self._by_name.setdefault(as_variable(key), []).append(each)
            elif key.startswith("%") and "," in profiles:
                for profile in profiles[1:].split(","):
                    self._by_name.setdefault(f"%{profile.strip()}.{name}", []).append(each)
            else:
                self._by_name.setdefault(key, []).append(each)

    def get(self, name: str) -> Property | None:
        found = self._by_name.get(as_variable(name) if self.of_variables else name, [])
        if other := next((each for each in found if each.value != found[0].value), None):
            return ambiguous(other, "is set a second time, in another spelling or for several profiles; keep one")
        return next(iter(found), None)


class _Found(NamedTuple):
    ordinal: float
    setting: Property


class Config:
    """The configuration of one application, combined from its files, environment variables and options. The constructor
    raises `ConfigError` if a file is invalid.
    """

    def __init__(self, application: Application) -> None:
        self._application = application
        self._placeholders = Placeholders(self.raw, is_spring=False, prefers_providers=not application.shows_framework)
        self._profiles: list[str] | Fault = []
        self._sources = self._load()
        if framework := application.other_framework:
            selected = application.selected or ()
            # Only MicroProfile has keys with `%profile.`.
            self._profiles = list(selected) if framework.name == HELIDON else []
            sources = [*self._load(), *self._of_selection(framework, selected), *self._further_files(framework)]
            self._sources = sorted(sources, key=lambda source: -source.ordinal)
        else:
            self._profiles = self._selected()
            self._sources = self._load()
        self._sources[:0] = self._imports()
        for key in filter(_OF_SERVER.fullmatch, self.names()):
            if (enabled := self.get(key)) and enabled.value != "false":
                application.warn_of_import(enabled)

    def get(self, name: str, key: str | None = None) -> Property | None:
        """Return the `Property` called `name` with its `${...}` placeholders replaced, or None if it is not set. If
        `key` is given, the returned `Property` has that key instead of `name`.
        """
        setting = self.raw(name)
        return setting and self._placeholders.resolved(replace(setting, key=key or name))

    def raw(self, name: str) -> Property | None:
        """Return the property `name` without replacing its placeholders, or None if it is not set.

        The value for the active profile with the highest priority wins, unless a source with a higher ordinal sets the
        property without a profile.
        """
        plain = self._found(name)
        if isinstance(self._profiles, Fault):
            # Any profile may be the active one.
            doubt = self._profiles
            others = (each for profile in self._all_profiles() for each in self._found(f"%{profile}.{name}"))
            return first([*(replace(each, doubt=doubt) for _, each in others), *(each for _, each in plain)])
        profiled = [each for profile in reversed(self._profiles) for each in self._found_for(profile, name)]
        certain = next((each for each in profiled if each.setting.doubt is None), None)
        if certain is None:
            return first(each for _, each in sorted([*profiled, *plain], key=lambda each: -each.ordinal))
        doubtful = profiled[: profiled.index(certain)]
        stronger = [each for each in plain if each.ordinal > certain.ordinal]
        reason = f"is also set in {place(certain.setting)}, which has the same priority; keep one"
        peers = [
            with_doubt(each, reason)
            for ordinal, each in plain
            if ordinal == certain.ordinal and each.source != certain.setting.source
        ]
        return first([*(each for _, each in (*doubtful, *stronger)), *peers, certain.setting])

    def names(self) -> list[str]:
        """Return the names of the properties that the application's files and options set. A profile prefix, such as
        `%prod.`, is removed from each name.
        """
        keys = (key for source in self._sources if not source.of_variables for key in source.document)
        return list(dict.fromkeys(key.partition(".")[2] if key.startswith("%") else key for key in keys))

    def variables(self) -> list[str]:
        """Return the names of the application's environment variables. Each name is converted to upper case.

        If a name has the prefix of an active profile, the list has the name twice: with the prefix and without it.
        """
        names = [as_variable(key) for source in self._sources if source.of_variables for key in source.document]
        profiles = self._all_profiles() if isinstance(self._profiles, Fault) else self._profiles
        starts = [as_variable(f"%{profile}.") for profile in profiles]
        return [*names, *(name.removeprefix(start) for name in names for start in starts if name.startswith(start))]

    def below(self, prefix: str) -> list[str]:
        """Find all properties whose names start with `prefix`, and return these names without the prefix. The search
        includes the properties that are set through environment variables.
        """
        start = as_variable(prefix)
        of_files = [name.removeprefix(prefix) for name in self.names() if name.startswith(prefix)]
        known = set(map(as_variable, of_files))
        ends = (name.removeprefix(start) for name in self.variables() if name.startswith(start))
        return [*of_files, *dict.fromkeys(end.lower().replace("_", ".") for end in ends if end not in known)]

    def profile_sources(self) -> dict[str, str]:
        """Return a dict that maps the name of each profile to a place where the profile is defined. A place is either a
        file name, such as `application-prod.yaml`, or the `FILE:LINE` of a key that starts with a prefix such as
        `%prod.`.
        """
        main = self._application.file
        found = {
            key[1:].partition(".")[0]: place(setting)
            for source in self._sources
            for key, setting in source.document.items()
            if key.startswith("%")
        }
        for profile in profiles_in(main.parent, self._stem):
            if files := _in_any_format(main.parent, f"{self._stem}-{profile}"):
                found[profile] = str(files[0])
        return dict(islice(found.items(), FILES_MAX))

    @property
    def _stem(self) -> str:
        """The text with which the name of each profile file begins, such as `application` in
        `application-prod.yaml`.
        """
        application = self._application
        return "application" if application.has_usual_name or self._is_listed else application.file.stem

    @property
    def _is_listed(self) -> bool:
        return any(is_same(file, self._application.file) for file in self._application.listed_files())

    def _found(self, name: str) -> list[_Found]:
        found = [_Found(source.ordinal, setting) for source in self._sources if (setting := source.get(name))]
        for index, (one, other) in enumerate(pairwise(found)):
            # Two settings with doubts keep their values, so that `first` names the setting that differs.
            are_doubted = one.setting.doubt and other.setting.doubt
            if one.ordinal == other.ordinal and one.setting.value != other.setting.value and not are_doubted:
                reason = f"is also set in {place(other.setting)}, which has the same priority; keep one"
                found[index] = _Found(one.ordinal, ambiguous(one.setting, reason))
        return found

    def _found_for(self, profile: str, name: str) -> list[_Found]:
        found = self._found(f"%{profile}.{name}")
        shared = [each for _, each in found if "," in each.key]
        if len({each.key for each in shared}) > 1:
            # SmallRye looks only for one list of profiles, whichever it has met first.
            reason = "is set for several lists of profiles that overlap; keep one"
            return [_Found(ordinal, ambiguous(each, reason) if each in shared else each) for ordinal, each in found]
        return found

    def _all_profiles(self) -> set[str]:
        return {"prod", "dev", *self._profiles_in_keys()}

    def _profiles_in_keys(self) -> set[str]:
        keys = (key for source in self._sources for key in source.document if key.startswith("%"))
        return {profile.strip() for key in keys for profile in key[1:].partition(".")[0].split(",")}

    def _selected(self) -> list[str] | Fault:
        """Return the names of the active profiles, ordered from lowest to highest priority. If the sidecar cannot
        determine the profiles, return a `Fault` (a configuration error) that says why.
        """
        profiles: list[str] = []
        visited: list[str] = []

        def add(names: list[str]) -> None:
            for name in names:
                if name not in visited and len(visited) < _PROFILES_MAX:
                    visited.append(name)
                    add(_names(self._quarkus_or_smallrye("config.profile.parent", f"%{name}.")))
                    profiles.append(name)

        selection, named = self._quarkus_or_smallrye("profile"), self._application.named_profile
        if selection and not selection.doubt and "${" in selection.value:
            raise ConfigError([at(selection, "Quarkus replaces no placeholders in a profile; set QUARKUS_PROFILE")])
        try:
            add(_names(self._quarkus_or_smallrye("config.profile.parent")))
            if named and (selection is None or selection.line is not None) and named not in split(selection):
                add([named])
            else:
                add(_names(selection) if selection else list(self._application.default_profiles))
        except ConfigError as error:
            return error.faults[0]
        if selection and named and named not in profiles:
            return at(selection, "selects other profiles than the one in the name of the file")
        return profiles

    def _of_selection(self, framework: OtherFramework, profiles: tuple[str, ...]) -> Iterator[_Source]:
        """Yield the properties of the files that the application reads if `profiles` are active. Each file becomes one
        `_Source` object. `framework` is the application's framework, which is not Quarkus but, for example, Micronaut.

        The files of the profiles come first. The files that a variable such as `MICRONAUT_CONFIG_FILES` lists follow,
        with a higher priority.
        """
        application = self._application
        own = application.file.parent
        ranks: list[list[list[Document]]] = []
        stems = [f"{self._stem}-{profile}" for profile in profiles if self._stem in ("application", "bootstrap")]
        if self._is_listed and not application.has_usual_name:
            stems.insert(0, "application")
        for stem in stems:
            ranks.append([application.read(file) for file in _in_any_format(own, stem)])
            elsewhere = [] if is_same(own, Path("config")) else _in_any_format(Path("config"), stem)
            ranks.append([application.read_unfollowed(file, None, ELSEWHERE) for file in elsewhere])
        if framework.name == HELIDON:
            # Unlike Quarkus, Helidon 3 prefers a key with `%profile.` to the profile's own file.
            prefixes = tuple(f"%{profile}." for profile in profiles)
            settings = (each for source in reversed(self._load()) for each in source.document.values())
            keys = {each.key.partition(".")[2]: each for each in settings if each.key.startswith(prefixes)}
            ranks.append([[doubted(keys, ELSEWHERE)]])
            # Helidon also reads the profile's files in the other one of its two folders.
            folder, stem = (own.parent, "application") if own.name == "META-INF" else (own / "META-INF", _MICROPROFILE)
            others = [file for profile in profiles for file in _in_any_format(folder, f"{stem}-{profile}")]
            ranks.append([application.read_unfollowed(file, None, ELSEWHERE) for file in others])
        for file in application.listed_files():
            if os.path.isfile(file) and file.suffix in SUFFIXES:
                ranks.append([application.read(file)])
            else:
                application.warn(f"{file}: is not read; if it has brokers or a login, the sidecar does not use them")
        for rank, files in enumerate(ranks):
            yield from (_Source(_PROFILE_ORDINAL + rank / len(ranks), documents) for documents in files)

    def _further_files(self, framework: OtherFramework) -> Iterator[_Source]:
        """Yield a `_Source` (a set of properties) for each additional configuration file that `framework` might read.
        `framework` is a framework other than Quarkus, such as Micronaut. Every value is marked as uncertain.

        These are the files that the framework's variables or options name, and the `application` files in formats that
        the sidecar cannot parse, such as TOML.
        """
        application = self._application
        main = application.file
        reason = (
            f"is in a file that {framework.name} may read too, but the sidecar does not use settings from there; "
            "to use that file, name it"
        )
        named = [Path(name) for names in framework.file_lists for name in names if Path(name).suffix not in SUFFIXES]
        beside = [
            file
            for file in (listed(main.parent) if application.has_usual_name else ())
            if file.suffix in _UNREAD_SUFFIXES and file.stem.partition("-")[0] == "application"
        ]
        for file in (*named, *beside)[:FILES_MAX]:
            if file.suffix not in _UNREAD_SUFFIXES:
                yield _Source(
                    _PROFILE_ORDINAL + 1, application.read_unfollowed(file, None, Fault(name="", reason=reason))
                )
            elif _mentions_brokers(file):
                key = "kafka.bootstrap.servers"
                setting = Property(source=str(file), line=None, key=key, value=UNKNOWN)
                unread = f"may name other brokers, and only {framework.name} reads its format"
                yield _Source(_PROFILE_ORDINAL + 1, [{key: with_doubt(setting, unread)}])

    def _quarkus_or_smallrye(self, name: str, profile: str = "") -> Property | None:
        """Look up a setting that has two alternative names, such as `quarkus.profile` and `smallrye.config.profile`.
        Return the setting, or None if neither name is set.

        Only the Quarkus name is supported. If the SmallRye name has a different value, that value is returned and
        marked as uncertain.
        """
        own = self.raw(f"{profile}quarkus.{name}")
        other = self.raw(f"{profile}smallrye.config.{name.removeprefix('config.')}")
        if other and (own is None or own.value != other.value):
            return with_doubt(other, f"is not supported by the sidecar; write quarkus.{name}")
        return own

    def _load(self) -> list[_Source]:
        application = self._application
        sources = [
            _Source(400, [application.options()]),
            _Source(350, [application.command_variables()], of_variables=True),
            _Source(300, [application.variables()], of_variables=True),
            *(_Source(each.ordinal, [each.document], of_variables=True) for each in self._files(Path(".env"), 295)),
            *(_Source(290, [document]) for document in application.of_tests()),
        ]
        own = application.file.parent
        if application.has_usual_name:
            is_in_config = is_same(own, Path("config"))
            for folder, ordinal in ((own, 260),) if is_in_config else ((Path("config"), 260), (own, 250)):
                sources += self._files(folder / "application.properties", ordinal)
                for suffix in (".yaml", ".yml"):
                    sources += self._files(folder / f"application{suffix}", ordinal + 5)
            sources += self._files(own / "META-INF" / f"{_MICROPROFILE}.properties", 100)
        else:
            sources += self._files(application.file, 250)
        return sorted(sources, key=lambda source: -source.ordinal)

    def _files(self, main: Path, ordinal: int) -> Iterator[_Source]:
        """Read the configuration file `main` and its profile files, such as `application-prod.yaml`. Yield the
        properties of each file as one `_Source` object.

        Quarkus reads the profile files only if `main` exists.
        """
        application, profiles = self._application, self._profiles
        is_own = main.parent == application.file.parent and main.name != ".env"
        suffixes = SUFFIXES[:2] if main.suffix in SUFFIXES[:2] else (main.suffix,)
        if not (
            os.path.isfile(main) or main == application.file or (is_own and main.suffix == application.file.suffix)
        ):
            return
        names = profiles_in(main.parent, main.stem) if isinstance(profiles, Fault) else profiles
        files = [(main, 0)]
        for rank, name in enumerate(names, 1):
            files += [(main.with_name(f"{main.stem}-{name}{suffix}"), rank) for suffix in suffixes if "/" not in name]
        for file, rank in files:
            documents = application.read(file) if is_own else application.read_unfollowed(file, None, ELSEWHERE)
            doubt = profiles if rank and isinstance(profiles, Fault) else None
            source = _Source(ordinal + rank, [doubted(each, doubt) for each in documents])
            if moved := source.document.get("config_ordinal"):
                source = _Source(
                    500, [doubted(source.document, at(moved, "config_ordinal is not supported by the sidecar"))]
                )
            yield source

    def _imports(self) -> Iterator[_Source]:
        application, locations = self._application, self._quarkus_or_smallrye("config.locations")
        if locations is None:
            return
        locations = self._placeholders.resolved(replace(locations, doubt=None))
        doubt = at(
            locations,
            "imports a file that sets a profile, brokers or a login, but the sidecar does not use settings from "
            "imported files",
        )
        for entry in split(locations)[:FILES_MAX]:
            name = re.sub("^file:(//)?", "", entry)
            paths = [path for path in (Path(name), application.file.parent / name) if os.path.exists(path)]
            if not paths:
                application.warn_of_import(locations)
            for path in paths:
                others = [file for file in listed(path.parent) if file.name.startswith(f"{path.stem}-")]
                for file in (listed(path) or [path, *others])[:FILES_MAX]:
                    if file.suffix in SUFFIXES and not is_same(file, application.file):
                        source = _Source(500, application.read_unfollowed(file, None, doubt))
                        if source.get("quarkus.profile"):
                            raise ConfigError([doubt])
                        yield source


def _names(setting: Property | None) -> list[str]:
    if setting and setting.doubt:
        raise ConfigError([setting.doubt])
    if setting and not re.fullmatch(r"[\w\s,-]*", setting.value):
        reason = "must be names of profiles; if the build fills them in, set QUARKUS_PROFILE"
        raise ConfigError([at(setting, reason)])
    return split(setting)
