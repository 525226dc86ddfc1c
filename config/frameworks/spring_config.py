"""Finds the configuration files and the active profiles of a Spring Boot application, and orders its configuration
sources by priority. A value is marked as uncertain if the sidecar cannot tell whether the application uses it.

The files in the folder of the given file are trusted. Values from other folders and from imported files are only marked
as uncertain (`Property.doubt`).
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Final

from tidegate.config.clients.properties import Property
from tidegate.config.faults import ConfigError, Fault
from tidegate.config.frameworks.application_yaml import BUILD_TOKEN, read_application_json
from tidegate.config.frameworks.sources import (
    ELSEWHERE,
    FILES_MAX,
    SUFFIXES,
    UNKNOWN,
    Application,
    at,
    doubted,
    is_same,
    listed,
    profiles_in,
    split,
)
from tidegate.config.frameworks.spring_binding import CONDITIONAL, EMPTY_ENTRY, Binder, Source, Variables
from tidegate.config.frameworks.spring_profiles import PROFILE, matches

_ACTIVE: Final = "spring.profiles.active"
_INCLUDE: Final = "spring.profiles.include"
_DEFAULT: Final = "spring.profiles.default"
_IMPORT: Final = "spring.config.import"
_ON_PROFILE: Final = "spring.config.activate.on-profile"
_ON_PROFILE_IN_BOOT_2: Final = "spring.profiles"
_ON_PLATFORM: Final = "spring.config.activate.on-cloud-platform"
_LOCATION: Final = re.compile(r"(optional:)?(?:([a-z*-]+):)?(.*?)(?:\[(\.\w+)\])?", re.DOTALL)
_PROFILES_MAX: Final = 200


def load(application: Application) -> Binder:
    """Read all configuration sources of the application, and return a `Binder` that looks up properties in them.

    Raises:
        ConfigError: one of its files is invalid.
    """
    return _Loader(application).load()


def mandatory_server(config: Binder) -> Property | None:
    """Return the setting that imports a Spring Cloud Config server without `optional:`, or None if there is none."""
    enabled = config.get("spring.cloud.config.enabled")
    if enabled and not enabled.doubt and enabled.value.strip().lower() == "false":
        return None
    written = filter(None, (source.as_list(_IMPORT) for source in config.sources))
    imports = (config.resolved(replace(each, doubt=None), _IMPORT) for each in written)
    return next((each for each in imports if each and re.search(r"(^|[,;])\s*configserver:", each.value)), None)


class _Loader:
    def __init__(self, application: Application) -> None:
        self._application = application
        self._stem = "application" if application.has_usual_name else application.file.stem
        self._unread: dict[tuple[str, int | None], Property] = {}
        self._outer = [Source(application.options()), *self._json()]
        self._outer += [Variables(application.command_variables()), Variables(application.variables())]

    def load(self) -> Binder:
        early = [each if not _condition(each) else _barred_from_selecting_profiles(each) for each in self._files([])]
        profiles = self._profiles(Binder([*self._outer, *self._imports(early, []), *early], is_early=True))
        if isinstance(profiles, Fault) and profiles.reason in (CONDITIONAL, EMPTY_ENTRY):
            raise ConfigError([profiles])
        active = list(self._active(self._files(profiles), profiles))
        self._unread.clear()
        imported = self._imports(active, profiles)
        binder = Binder([*self._outer, *imported, *active], prefers_providers=not self._application.shows_framework)
        if server := binder.get("spring.cloud.config.uri"):
            self._unread.setdefault(next(iter(self._unread), ("", None)), server)
        for setting in self._unread.values():
            self._application.warn_of_import(setting)
        return binder

    def _json(self) -> Iterator[Source]:
        name = "SPRING_APPLICATION_JSON"
        doubt = Fault(
            name=name, reason="sets a profile, brokers or a login, but the sidecar cannot use a value from there"
        )
        for document in read_application_json(self._application.environment.get(name, ""), name):
            yield Source(doubted(document, doubt))

    def _files(self, profiles: list[str] | Fault) -> list[Source]:
        """Read the main configuration files, such as `application.yaml`, and the files of `profiles`, such as
        `application-prod.yaml`. Return their properties as a list of `Source` objects, with the highest priority first.

        There is one `Source` for each document in these files.

        If `profiles` is a `Fault`, the active profiles are unknown. The files of all profiles are then read, and their
        values are marked as uncertain.
        """
        application, sources = self._application, list[Source]()
        suffixes = SUFFIXES if application.has_usual_name else (application.file.suffix,)
        replaced = self._doubt_about_location()
        for folders in self._folders():
            names = profiles
            if isinstance(names, Fault):
                names = [name for folder in folders for name in profiles_in(folder, self._stem)]
            for profile in (None, *names):
                stem = self._stem if profile is None else f"{self._stem}-{profile}"
                doubt = replaced or (profiles if profile and isinstance(profiles, Fault) else None)
                for file in (folder / f"{stem}{suffix}" for folder in folders for suffix in suffixes):
                    if file.parent != application.file.parent:
                        sources += map(Source, application.read_unfollowed(file, None, ELSEWHERE))
                        continue
                    for source in (Source(doubted(each, doubt)) for each in application.read(file)):
                        if profile and not doubt and file != application.file:
                            _refuse_selection(source)
                        sources.append(source)
        sources += map(Source, application.of_tests())
        # Spring Cloud may read the `bootstrap` file before all other files.
        for suffix in SUFFIXES if application.has_usual_name else ():
            file = application.file.with_name(f"bootstrap{suffix}")
            sources[:0] = map(Source, application.read_unfollowed(file, None, ELSEWHERE))
        return sources[::-1]

    def _folders(self) -> list[list[Path]]:
        """Return the folders in which Spring looks for configuration files, as a list of lists. Normally there are two
        inner lists. The first has the folders on the class path, and the second has the working directory and its
        `config` folders.

        Within a list, a later folder has the higher priority. There is only one list if the given file is in one of the
        working directory's folders, or does not have a usual name.
        """
        own = self._application.file.parent
        if not self._application.has_usual_name:
            return [[own]]
        working = [Path(), Path("config"), *(each for each in listed(Path("config")) if os.path.isdir(each))]
        if any(is_same(own, each) for each in working):
            return [[own if is_same(own, each) else each for each in working]]
        return [[own.parent, own] if own.name == "config" else [own, own / "config"], working]

    def _doubt_about_location(self) -> Fault | None:
        """Check that the application reads the configuration file that the user has given to the sidecar. If a setting
        makes the application read other files instead, return a `Fault` (a configuration error). Otherwise return None.

        The settings that can do so are `spring.config.name` and `spring.config.location`.
        """
        outer, file = Binder(self._outer, is_early=True), self._application.file
        reason = "makes the application read other files than this one"
        if (name := outer.get("spring.config.name")) and name.value != self._stem:
            return at(name, reason)
        location = outer.get("spring.config.location")
        paths = [path for entry in split(location) for path in self._paths(entry, Path())]
        if location and not (paths and all(is_same(path, file) or is_same(path, file.parent) for path in paths)):
            return at(location, reason)
        return None

    def _profiles(self, binder: Binder) -> list[str] | Fault:
        """Return the names of the active profiles, ordered from lowest to highest priority. If the sidecar cannot
        determine the profiles, return a `Fault` (a configuration error) that says why.
        """
        try:
            includes = (binder.resolved(source.as_list(_INCLUDE), _INCLUDE) for source in binder.sources)
            included = [name for each in includes for name in _names(each)]
            named, selection = self._application.named_profile, binder.get_list(_ACTIVE)
            is_in_file = selection is None or selection.line is not None
            is_settled = named and selection and selection.doubt and (is_in_file or split(selection) == [named])
            active = [] if is_settled else _names(selection)
            default = binder.get_list(_DEFAULT)
            profiles = _with_groups([*included, *active] or (_names(default) if default else ["default"]), binder)
            if named is None or named in profiles:
                return profiles
            if is_in_file or not active:
                return _with_groups([*included, named], binder)
        except ConfigError as error:
            return error.faults[0]
        assert selection is not None
        return at(selection, "selects other profiles than the one in the name of the file")

    def _active(self, sources: list[Source], profiles: list[str] | Fault) -> Iterator[Source]:
        is_strongest = True
        for source in sources:
            doubt = None
            if condition := source.as_list(_ON_PROFILE) or source.as_list(_ON_PROFILE_IN_BOOT_2):
                verdict = _verdict(condition, profiles)
                if verdict is False:
                    continue
                if isinstance(verdict, Fault):
                    doubt = verdict
                elif not is_strongest and source.as_list(_ON_PROFILE_IN_BOOT_2):
                    # Before Spring Boot 2.4 the order of the profiles counted, and not that of the documents.
                    reason = f"{_ON_PROFILE_IN_BOOT_2} depends on the version of Spring Boot; write {_ON_PROFILE}"
                    self._outer.append(Source(doubted(source.document, at(condition, reason))))
            if platform := source.relaxed(_ON_PLATFORM):
                doubt = at(
                    platform,
                    f"{_ON_PLATFORM} is not supported, and its YAML document has settings that the sidecar needs",
                )
            is_strongest = is_strongest and not source.document
            yield Source(doubted(source.document, doubt)) if doubt else source

    def _imports(self, sources: list[Source], profiles: list[str] | Fault) -> list[Source]:
        """Return the configuration sources, such as files, that the application imports with `spring.config.import` or
        `spring.config.additional-location`. Imports within imported files are followed too. Every imported value is
        marked as uncertain.
        """
        binder = Binder([*self._outer, *sources], is_early=True)
        pending, found, seen = list(binder.sources), list[Source](), set[Path]()
        while pending:
            source = pending.pop()
            names = [_IMPORT, *(["spring.config.additional-location"] if source in self._outer else [])]
            for written in filter(None, (source.as_list(name) for name in names)):
                setting = binder.resolved(replace(written, doubt=None), _IMPORT) or written
                doubt = at(
                    setting,
                    "imports a file that sets a profile, brokers or a login, but the sidecar does not use "
                    "settings from imported files",
                )
                for entry in split(replace(setting, value=setting.value.replace(";", ","))):
                    imported = self._import(entry, setting, profiles, doubt, seen)
                    found += imported
                    pending += imported
        return found

    def _import(
        self, entry: str, setting: Property, profiles: list[str] | Fault, doubt: Fault, seen: set[Path]
    ) -> list[Source]:
        location = _LOCATION.fullmatch(entry)
        assert location is not None
        is_optional, scheme, _, suffix = location.groups()
        paths = self._paths(entry, Path(setting.source).parent if setting.line else Path())
        existing = [path for path in paths if os.path.exists(path)]
        if not existing and (
            setting.doubt or not (is_optional and paths and scheme != "classpath" and "*" not in entry)
        ):
            self._unread[setting.source, setting.line] = setting
        if scheme == "configtree":
            return [_tree(path, doubt) for path in existing]
        sources: list[Source] = []
        for path in paths:
            is_folder = os.path.isdir(path)
            folder, stem = (path, "application") if is_folder else (path.parent, path.stem)
            names = profiles_in(folder, stem) if isinstance(profiles, Fault) else profiles
            for name in (stem, *(f"{stem}-{profile}" for profile in names)):
                for file in (folder / f"{name}{each}" for each in (SUFFIXES if is_folder else [path.suffix])):
                    if (real := Path(os.path.realpath(file))) not in seen and os.path.isfile(real):
                        seen.add(real)
                        if len(seen) > FILES_MAX:
                            raise ConfigError([at(setting, f"must import at most {FILES_MAX} files")])
                        sources += map(Source, self._application.read_unfollowed(file, suffix, doubt))
        return sources

    def _paths(self, entry: str, importer: Path) -> list[Path]:
        """Convert a Spring location, such as `file:config/` or `classpath:kafka.yml`, into a list of possible local
        paths.
        """
        location = _LOCATION.fullmatch(entry)
        assert location is not None
        scheme, path, own = location[2], location[3], self._application.file.parent
        if "\0" in path:
            return []
        if scheme in ("file", "configtree"):
            path = path.removeprefix("//")
            before, wildcard, after = path.partition("*/")
            return [each / after for each in listed(Path(before))] if wildcard else [Path(path)]
        if scheme == "classpath":
            return [(own.parent if own.name == "config" else own) / path.lstrip("/")]
        return [] if scheme else [importer / path]


def _condition(source: Source) -> Property | None:
    return source.as_list(_ON_PROFILE) or source.as_list(_ON_PROFILE_IN_BOOT_2) or source.relaxed(_ON_PLATFORM)


def _barred_from_selecting_profiles(source: Source) -> Source:
    """Return a copy of `source` (a set of properties) in which every value is marked as uncertain. The mark stops the
    sidecar from using these values when it determines the active profiles.

    `source` is a part of a configuration file that applies only under a condition, such as `on-profile`. The copy also
    lacks `spring.config.import`.

    The copy is used while the active profiles are being determined. A document that depends on the profiles must not
    select them.
    """
    document = {key: each for key, each in source.document.items() if key != _IMPORT}
    return Source(doubted(document, Fault(name="", reason=CONDITIONAL)))


def _refuse_selection(source: Source) -> None:
    for name in (_ACTIVE, _INCLUDE, _DEFAULT):
        if setting := source.as_list(name):
            reason = f"{name} is in the file of a profile, which Spring Boot refuses too; move it to the main file"
            raise ConfigError([at(setting, reason)])


def _verdict(condition: Property, profiles: list[str] | Fault) -> bool | Fault:
    if isinstance(profiles, Fault):
        return profiles
    if condition.doubt and BUILD_TOKEN.search(condition.value):
        return condition.doubt
    if "${" in condition.value:
        return at(condition, "has a placeholder in the condition of a document, which the sidecar does not support")
    try:
        verdicts = [matches(expression, profiles) for expression in split(condition)]
    except ValueError:
        reason = "must be names of profiles, combined with `!`, `&` or `|`; use parentheses to mix `&` and `|`"
        raise ConfigError([at(condition, reason)]) from None
    return any(verdicts) or not verdicts


def _names(setting: Property | None) -> list[str]:
    if setting and setting.doubt:
        raise ConfigError([setting.doubt])
    if setting and not all(map(PROFILE.fullmatch, split(setting))):
        reason = "is not the name of a profile; if the build fills it in, set SPRING_PROFILES_ACTIVE"
        raise ConfigError([at(setting, reason)])
    return split(setting)


def _with_groups(names: list[str], binder: Binder) -> list[str]:
    """Expand Spring's profile groups in the list of profile names `names`, and return the new list. If a name is the
    name of a group, the group's member profiles are inserted after that name.
    """
    profiles: list[str] = []
    pending, groups = names[::-1], binder.below("spring.profiles.group")
    while pending:
        if (name := pending.pop()) not in profiles:
            profiles.append(name)
            if name in groups or f"{name}.0" in groups:
                pending += _names(binder.get_list(f"spring.profiles.group.{name}"))[::-1]
        if len(profiles) > _PROFILES_MAX:
            raise ConfigError([Fault(name=_ACTIVE, reason=f"must select at most {_PROFILES_MAX} profiles")])
    return profiles


def _tree(folder: Path, doubt: Fault) -> Source:
    """List the properties in a folder that Spring imports with `configtree:`, and return them as a `Source`. Each file
    in the folder is one property. The files are not opened, so every value is `UNKNOWN`.
    """
    pending, names = listed(folder), list[str]()
    while pending and len(names) < 10 * FILES_MAX:
        path = pending.pop()
        names.append(".".join(path.relative_to(folder).parts))
        pending += [] if path.name.startswith("..") else listed(path)
    return Source({name: Property(source=name, line=None, key=name, value=UNKNOWN, doubt=doubt) for name in names})
