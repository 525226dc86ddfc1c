"""Reads an application's configuration in every way in which the application might read it, and refuses the
configuration if the results differ.

An interpretation is an `Application` with one framework and one list of active profiles. Nothing in a file proves that
the application uses Quarkus's default profile `prod`, and a wrong guess would reach a production cluster. So `prod` is
only one of the interpretations, unless a setting names it.

This module does not know how a file is read.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Final, TypeAlias

from tidegate.config.faults import ConfigError, Fault
from tidegate.config.frameworks.clients import PLAIN_FILE, SERVERS, Reading, login_of, values_of
from tidegate.config.frameworks.other_frameworks import HELIDON, MICRONAUT, OtherFramework
from tidegate.config.frameworks.quarkus_config import Config
from tidegate.config.frameworks.sources import NAME_BROKERS, SUFFIXES, Application, has_usual_name, listed, split

Reader: TypeAlias = Callable[[Application], Reading]
_Outcome: TypeAlias = Reading | ConfigError

_BROKERS: Final = "the brokers"
_NAMES: Final = re.compile(r"[\w\s,.-]*")
_DEDUCED_IN_KUBERNETES: Final = ("k8s", "cloud")
"""Micronaut may add these environments by itself, depending on its version and the application's code."""


def agreed_reading(application: Application, read: Reader) -> Reading:
    """Return the brokers and the login on which all interpretations of the application's configuration agree.

    Raises:
        ConfigError: the logins differ, or the brokers differ and the sidecar would use them, or `read` has refused an
            interpretation.
    """
    ours, *others = _interpretations(application)
    _refuse_list_of_sources(ours)
    found, *outcomes = (_outcome(read, each) for each in (ours, *others))
    for other, outcome in zip(others, outcomes, strict=True):
        if changed := _change(application, found, outcome):
            causes = [fault for each in (found, outcome) if isinstance(each, ConfigError) for fault in each.faults]
            raise ConfigError([_refusal(ours, other, changed, _moved(found, outcome)), *causes])
    if isinstance(found, ConfigError):
        raise found
    warnings = [text for each in (found, *outcomes) if isinstance(each, Reading) for text in each.warnings]
    return Reading(found.settings, [*warnings, *_warnings_of_inactive(ours, read, found)])


def _refuse_list_of_sources(application: Application) -> None:
    """Raise `ConfigError` if the active profile has a file in which Helidon lists its configuration sources, and the
    sidecar depends on the application's files for its brokers.
    """
    for profile in application.selected or application.default_profiles:
        for file in listed(application.file.parent):
            if file.stem == f"config-profile-{profile}" and (application.needs_servers or application.prefers_servers):
                reason = f"selects Helidon's configuration sources, which the sidecar does not follow; {NAME_BROKERS}"
                raise ConfigError([Fault(name=str(file), reason=reason)])


def _interpretations(application: Application) -> list[Application]:
    with_prod = replace(application, other_framework=None, default_profiles=("prod",))
    if application.dialect == "spring":
        as_spring = replace(application, other_framework=None)
        others = [replace(as_spring, dialect="quarkus")] if application.shows_quarkus else []
        others += [replace(application, dialect="unknown")] if application.other_framework else []
        return [as_spring, *(each for other in others for each in _interpretations(other))]
    if framework := application.other_framework:
        own = [
            replace(application, selected=names, other_framework=framework._replace(file_lists=(files,)))
            for names in _selections(application, framework)
            for files in framework.file_lists or [()]
        ]
        return own if framework.is_certain else [*own, with_prod]
    if application.dialect == "quarkus" and any(
        each.key == "quarkus.profile" for each in application.profile_options()
    ):
        # An option names the profile. `read` accepts it only if Quarkus would get the same result without the option.
        return [with_prod]
    return [replace(application, default_profiles=_of_microprofile(application)), with_prod]


def _of_microprofile(application: Application) -> tuple[str, ...]:
    """Return the profile that the application has selected for MicroProfile Config, as in WildFly or Helidon."""
    try:
        config = Config(application)
    except ConfigError:
        return ()
    setting = config.get("mp.config.profile") or config.get("helidon.config.profile") or config.get("config.profile")
    if setting is None or not re.fullmatch(r"[\w-]+", name := setting.value.strip()):
        return ()
    # A file that the application may not read is no evidence for `prod`.
    return () if name == "prod" and setting.doubt and setting.line else (name,)


def _selections(application: Application, framework: OtherFramework) -> list[tuple[str, ...]]:
    """Return each list of profiles that may be active in an application of `framework`. Within a list, a later profile
    overrides an earlier one.
    """
    texts = [*framework.selections, *framework.generic_selections]
    config = Config(replace(application, selected=()))
    if framework.name == HELIDON and not texts and (in_file := config.get("mp.config.profile")):
        texts = [in_file.value]
    selections = []
    for text in texts or [""]:
        # Helidon has only one profile, so a comma is a part of its name.
        names = [name.strip() for name in ([text] if framework.name == HELIDON else text.split(",")) if name.strip()]
        if named := application.named_profile:
            weaker = [name for name in names if name != named] if named in names and framework.is_certain else []
            selections.append((*weaker, named))
        elif _NAMES.fullmatch(text):
            selections.append(tuple(dict.fromkeys(names)))
        else:
            selections += [(), *((name,) for name in config.profile_sources())]
    if application.runs_tests and not application.named_profile:
        selections += [("test", *names) for names in selections if "test" not in names]
    return list(dict.fromkeys(selections))


def _outcome(read: Reader, application: Application) -> _Outcome:
    try:
        return read(application)
    except ConfigError as error:
        return error


def _change(application: Application, one: _Outcome, other: _Outcome) -> str | None:
    """Return words for what differs between two outcomes. Return None if both are errors, or if the sidecar would
    connect in the same way with both.
    """
    if isinstance(one, ConfigError) or isinstance(other, ConfigError):
        return None if type(one) is type(other) else "the brokers or the login"
    if values_of(login_of(one.settings)) != values_of(login_of(other.settings)):
        return "the login"
    differ = set(split(one.settings.get(SERVERS))) != set(split(other.settings.get(SERVERS)))
    return _BROKERS if differ and (application.needs_servers or application.prefers_servers) else None


def _moved(one: _Outcome, other: _Outcome) -> list[str]:
    """Return the names of the files and variables that have a setting which only one of two outcomes uses.

    The list is empty if `other` uses no further setting, for example because only a placeholder has another value.
    """
    if isinstance(one, ConfigError) or isinstance(other, ConfigError):
        return []
    ours, theirs = ({(each.source, each.line) for each in reading.settings.values()} for reading in (one, other))
    return sorted({source for source, _ in ours ^ theirs}) if theirs - ours else []


def _refusal(ours: Application, other: Application, changed: str, sources: list[str]) -> Fault:
    """Return the error for two interpretations that differ in `changed`. It names each way to remove the doubt."""
    main, remedy = ours.file, NAME_BROKERS if changed == _BROKERS else PLAIN_FILE
    if ours.dialect != other.dialect:
        second = other.other_framework.name if other.other_framework else "Quarkus"
        reason = (
            f"the application's files have keys of both Spring Boot and {second}, which disagree about {changed}. "
            f"Remove the keys of the framework that the application does not use, or {remedy}"
        )
        return Fault(name=str(main), reason=reason)
    active = ours.selected or ours.default_profiles
    names = [f"{main.stem}-{name}{end}" for name in (*active, *(other.selected or ["prod"])) for end in SUFFIXES]
    sources = sources or [str(file) for name in names if os.path.isfile(file := main.parent / name)]
    source = next((each for each in sources if each != str(main)), None)
    cause = f"changes {changed} of {main.name}" if source else f"has a profile that changes {changed}"
    can_be_named = source is not None and has_usual_name(Path(source))
    if ours.other_framework:
        reason = (
            f"{cause}, and the sidecar cannot tell how {ours.other_framework.name} selects and reads its profiles. "
            + ("To use the file of a profile, name that file. " if can_be_named else "")
            + ("" if active or other.selected else "If the application uses no profile, set QUARKUS_PROFILE=none. ")
            + f"Otherwise {remedy}"
        )
    elif active:
        reason = (
            f"{cause}, and the sidecar cannot tell whether the application uses MicroProfile's profile {active[0]}. "
            f"If it does, set QUARKUS_PROFILE={active[0]} for the sidecar. Otherwise {remedy}"
        )
    else:
        reason = (
            f"{cause}, and the sidecar cannot tell whether the application uses the profile prod. If it does, "
            + ("name this file instead, or " if can_be_named else "")
            + f"set QUARKUS_PROFILE=prod for the sidecar. If it uses no profile, set QUARKUS_PROFILE=none, or {remedy}"
        )
    return Fault(name=source or str(main), reason=reason)


def _warnings_of_inactive(application: Application, read: Reader, found: Reading) -> Iterator[str]:
    """Yield a warning for each inactive profile that would change the brokers or the login, and that a framework such
    as Micronaut might activate without the sidecar's knowledge.
    """
    framework, selected = application.other_framework, application.selected or ()
    if framework is None:
        return
    is_in_kubernetes = framework.name == MICRONAUT and "KUBERNETES_SERVICE_HOST" in application.environment
    for profile, source in Config(replace(application, selected=())).profile_sources().items():
        if profile in selected or (selected and not (is_in_kubernetes and profile in _DEDUCED_IN_KUBERNETES)):
            continue
        outcome = _outcome(read, replace(application, selected=(profile, *selected)))
        if _change(application, found, outcome):
            verb = "may" if isinstance(outcome, ConfigError) else "would"
            yield (
                f"{source}: {verb} change the brokers or the login, but the sidecar finds no setting that selects "
                f"{profile}; if {framework.name} uses that profile, name its file, or a plain properties file"
            )
