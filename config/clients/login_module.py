"""Finds a Java client's JAAS login module. It looks in the property `sasl.jaas.config` first, and then in the JAAS
file.
"""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Final

from tidegate.config.clients.jaas import JaasError, LoginModule, explain_no_break_space, parse_jaas, parse_jaas_file
from tidegate.config.clients.properties import Property
from tidegate.config.clients.system_properties import JAAS_FILE, SystemProperty, expand, jaas_file
from tidegate.config.clients.translation import JAAS, Translation
from tidegate.config.faults import ConfigError, Fault
from tidegate.config.files import read_unmarked

KERBEROS_MODULE: Final = "Krb5LoginModule"

_ENTRY: Final = "KafkaClient"
_PASSWORD_MODULES: Final = ("PlainLoginModule", "ScramLoginModule")
_TOKEN_MODULES: Final = {"OAUTHBEARER": ("OAuthBearerLoginModule",), "AWS_MSK_IAM": ("IAMLoginModule",)}
_OTHER_MODULES: Final = (*_PASSWORD_MODULES, "OAuthBearerLoginModule", "IAMLoginModule")


def take_login_module(settings: Translation, mechanism: str) -> Property | None:
    """Find the client's JAAS login module, and add the module's options to `settings.remaining`. That dict holds the
    client's properties that still have to be translated into the sidecar's configuration.

    Return a `Property` with the file and line of the login module, or None if there is no login module.

    Raises:
        ConfigError: the module cannot be read, or is for another mechanism.
    """
    try:
        if inline := settings.take("sasl.jaas.config"):
            return _from_property(settings, inline, mechanism)
        file = jaas_file(settings.system)
        return None if file is None else _from_file(settings, file, mechanism)
    except ConfigError as error:
        raise ConfigError([*settings.faults, *error.faults]) from None


def _from_property(settings: Translation, inline: Property, mechanism: str) -> Property:
    try:
        module = parse_jaas(inline.value)
    except JaasError as error:
        raise ConfigError([inline.fault(str(error))]) from None
    accepted = (KERBEROS_MODULE,) if mechanism == "GSSAPI" else _OTHER_MODULES
    if module.name not in accepted:
        reason = explain_no_break_space(module.name) or f"must have the login module {' or '.join(accepted)}"
        raise ConfigError([inline.fault(reason)])
    for name, option in module.options.items():
        settings.remaining[JAAS + name] = replace(inline, key=JAAS + name, value=option.value)
    return inline


def _from_file(settings: Translation, file: Path, mechanism: str) -> Property:
    module = _read_module(file, settings.system[JAAS_FILE], mechanism)
    place = Property(source=str(file), line=module.line, key=JAAS.strip(), value="", jaas_entry=_ENTRY)
    for name, option in module.options.items():
        setting = replace(place, key=JAAS + name, line=option.line)
        try:
            settings.remaining[setting.key] = replace(setting, value=expand(option.value, settings.system))
        except KeyError:
            reason = "has a `${NAME}` that is no system property; set it in KAFKA_OPTS, with -DNAME=VALUE"
            raise ConfigError([setting.fault(reason)]) from None
    return place


def _read_module(file: Path, named_by: SystemProperty, mechanism: str) -> LoginModule:
    """Read a JAAS file, and look at the login modules in its entry `KafkaClient`. Return the first of these modules
    that supports the SASL mechanism `mechanism`.
    """

    def error(reason: str, line: int | None = None) -> ConfigError:
        origin = f"the JAAS file of -D{named_by.name} in {named_by.variable}"
        return ConfigError([Fault(name=str(file), line=line, reason=f"{reason} ({origin})")])

    try:
        modules = parse_jaas_file(read_unmarked(file).decode(errors="replace")).get(_ENTRY)
    except JaasError as invalid:
        raise error(str(invalid), invalid.line) from None
    except ConfigError as unreadable:
        raise ConfigError([named_by.fault(str(unreadable))]) from None
    if not modules:
        raise error(f"has no entry {_ENTRY}; add one, or set sasl.jaas.config")
    accepted = (KERBEROS_MODULE,) if mechanism == "GSSAPI" else _TOKEN_MODULES.get(mechanism, _PASSWORD_MODULES)
    for module in modules:
        if module.name in accepted:
            return module
    reason = (
        f"{_ENTRY} must have the login module {' or '.join(accepted)}, or sasl.mechanism must name another mechanism"
    )
    raise error(reason, modules[0].line)
