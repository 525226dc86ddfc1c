"""Holds the state of a translation. A translation converts a Kafka client's properties into keys of the section
`cluster.security` of the sidecar's configuration.

The steps of the translation are in `client_settings`.
"""

from __future__ import annotations

import logging
import os
import re
from collections.abc import Callable, Mapping
from typing import Any, Final

from tidegate.config.clients.client_options import is_option_of, is_without_effect, why_not_followed
from tidegate.config.clients.jaas import explain_no_break_space
from tidegate.config.clients.properties import Property, provided
from tidegate.config.clients.system_properties import SystemProperties, SystemProperty
from tidegate.config.faults import ConfigError, Fault, dotted
from tidegate.config.files import NOT_DECODED, DefaultTrustStore
from tidegate.config.sidecar import ClusterSecurity
from tidegate.config.validation import validate

log = logging.getLogger("tidegate.config")

JAAS: Final = "sasl.jaas.config "
"""The options of the login module become properties with this prefix."""
_UNKNOWN: Final = "is a security setting that is not supported, or misspelt"
_STORE_NONE: Final = (
    "is NONE, so Java trusts only a store that the sidecar cannot read, such as a PKCS11 token, or nothing. Name a "
    "file with the CAs in ssl.truststore.location (for an OAuth token endpoint, as an option in sasl.jaas.config), or "
    "remove the option from the sidecar's environment to trust the system's CAs"
)
_BLANK_STORE: Final = "has no value; name the trusted CAs here, or remove the setting to use the default trust store"
_PLACEHOLDER: Final = re.compile(r"""(["']?)\$\{[^{}]+\}\1""")
_TAKEN_LITERALLY: Final = (
    "is a placeholder, which Kafka and the sidecar take literally. To read an environment variable, write ${env:NAME}, "
    "and add the lines config.providers=env and "
    "config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider"
)
_GARBLED: Final = re.compile(r"[\xc2-\xf4][\x80-\xbf]")
"""Matches the start of a UTF-8 character that was decoded as ISO 8859-1."""


def as_text(setting: Property) -> str:
    """Return the property's value unchanged."""
    return setting.value


def as_path(setting: Property) -> str:
    """Return the property's value as a file path. Raise `ConfigError` if the path was garbled, because a Java file was
    saved as UTF-8. The error "No such file" would not name that cause.
    """
    if setting.line is not None and _GARBLED.search(setting.value):
        reason = (
            "is read as ISO 8859-1, as Java reads it; use a path in ASCII, or write each character that is not ASCII "
            "as an escape, such as \\u00eb"
        )
        raise ConfigError([setting.fault(reason)])
    return setting.value


def _is_missing(path: str) -> bool:
    """Return whether the file certainly does not exist. A file in a folder that this user cannot enter may exist."""
    try:
        os.stat(path)
    except OSError as error:
        return isinstance(error, FileNotFoundError | NotADirectoryError)
    return False


class Translation:
    """A translation in progress. It holds the client's properties that are not translated yet (`remaining`), the
    sidecar's configuration keys that are already set, and the errors found so far.

    Attributes:
        system: Java's system properties. It is empty for a client that is not written in Java.
        reads_system: whether `-D` options apply to this client, so that an error message may recommend such an option.
    """

    def __init__(self, properties: Mapping[str, Property], system: SystemProperties | None) -> None:
        self.system = system or {}
        self.reads_system = system is not None
        self.remaining = dict(properties)
        self.faults: list[Fault] = []
        self._warnings: list[Fault] = []
        self._unknown_options: list[Property] = []
        self._tree: dict[str, Any] = {"ssl": {}, "sasl": {}}
        self._origins: dict[str, Property] = {}

    def has(self, name: str) -> bool:
        """Return whether the client's property `name` is still untranslated and has a non-empty value."""
        return name in self.remaining and bool(self.remaining[name].value)

    def take(self, *names: str) -> Property | None:
        """Remove the properties `names` from the untranslated properties (`remaining`). Return the first of the removed
        properties that has a non-empty value. Return None if none of them has such a value.

        The names are alternative names of one setting. The variables of config providers are replaced in the result.
        """
        found = [provided(self.remaining.pop(name), self.remaining) for name in names if name in self.remaining]
        return next((setting for setting in found if setting.value), None)

    def choice(self, name: str, accepted: tuple[str, ...], remedy: str) -> str | None:
        """Check that the value of the property `name` is one of the words in `accepted`, and return that word. For any
        other value, record an error and return None.

        The property is removed from `remaining`.

        The comparison ignores letter case and a Java package name. If the property is not set, the result is None
        without an error.
        """
        if (setting := self.take(name)) is None:
            return None
        for word in accepted:
            if word.lower() == setting.value.rpartition(".")[2].lower():
                return word
        self.faults.append(setting.fault(f"must be {' or '.join(accepted)}; {remedy}"))
        return None

    def put(self, key: str, value: object, origin: Property) -> None:
        """Set a key of the sidecar's configuration, such as `ssl.ca_file`. `origin` is the client's property that the
        value comes from.

        An error is recorded if another property has already set the key, or if the value could not be decoded. A
        password that is a placeholder, such as Spring's `${NAME}`, gets a warning.
        """
        if NOT_DECODED in origin.value:
            self.faults.append(origin.fault("has a byte that is not UTF-8; save the file with this value as UTF-8"))
        if key.endswith(("password_file", "secret_file")) and origin.line and _PLACEHOLDER.fullmatch(origin.value):
            self.warn(origin, _TAKEN_LITERALLY)
        if (other := self._origins.setdefault(key, origin)) is not origin:
            self.faults.append(origin.fault(f"cannot be combined with {other.key}"))
        section, _, name = key.rpartition(".")
        self._tree.get(section, self._tree)[name] = value

    def copy(self, key: str, *names: str, read: Callable[[Property], object] = as_text) -> Property | None:
        """Copy the value of a client's property to `key` in the sidecar's configuration. `names` lists the alternative
        names of this property. The first name that has a value is used.

        Return the property that was used, or None.

        All named properties are removed from `remaining`.
        """
        if setting := self.take(*names):
            self.put(key, read(setting), setting)
        return setting

    def copy_file(self, key: str, locations: tuple[str, ...], contents: tuple[str, ...]) -> Property | None:
        """Set `key` in the sidecar's configuration to a file that the client uses, such as a certificate. `locations`
        names the client's properties that can hold the file's path. `contents` names the properties that can hold the
        file's content instead.

        Return the property that was used, or None.
        """
        named, inline = self.copy(key, *locations, read=as_path), self.copy(key, *contents, read=Property.inline)
        if named and named.value.lstrip("\"'").startswith("-----"):
            self.faults.append(named.fault(f"must name a file; put PEM text into {' or '.join(contents)}"))
        return named or inline

    def copy_trust_store(
        self,
        prefix: str,
        locations: tuple[str, ...],
        contents: tuple[str, ...],
        passwords: tuple[str, ...],
        *,
        has_tls: bool = True,
    ) -> None:
        """Set the configuration keys for the trusted CAs and for their store's password. These keys are `prefix`
        followed by `ca_file` and `ca_password_file`. See `copy_file` for `locations` and `contents`.

        A blank `ssl.truststore.*` property is an error, as in Java. A template leaves such a property if its variable
        is not set, and the sidecar would then send its password to servers that the intended CAs have not signed.
        """
        key, password_key = f"{prefix}ca_file", f"{prefix}ca_password_file"
        of_java = [
            each for name in (*locations, *contents) if "truststore" in name if (each := self.remaining.get(name))
        ]
        if self.copy_file(key, locations, contents):
            self.copy(password_key, *passwords, read=Property.inline)
        elif has_tls and of_java:
            self.faults.append(of_java[0].fault(_BLANK_STORE))
        elif has_tls:
            self._copy_default_trust_store(key, password_key)

    def system_property(self, name: str) -> Property | None:
        """Return the Java system property `name` (set with `-Dname=value`) as a `Property` object. Return None if the
        system property is not set or is empty.
        """
        if (found := self.system.get(name)) is None or not found.value:
            return None
        return Property(source=found.variable, line=None, key=name, value=found.value)

    def _copy_default_trust_store(self, key: str, password_key: str) -> None:
        """Copy Java's system property `javax.net.ssl.trustStore` to the configuration key `key`. Also copy
        `javax.net.ssl.trustStorePassword` to the key `password_key`.

        Java uses that trust store if a client names no other. If the store does not exist, the keys stay unset, so that
        the system's CA certificates are trusted. The name `NONE` is an error, because Java then trusts only a store
        that is not a file, such as a PKCS11 token, or nothing.
        """
        if (store := self.system_property("javax.net.ssl.trustStore")) is None:
            return
        if store.value == "NONE":
            # The brokers and the OAuth token endpoint can both need the store.
            if (fault := self.system[store.key].fault(_STORE_NONE)) not in self.faults:
                self.faults.append(fault)
            return
        if _is_missing(store.value):
            remedy = "to trust only your own CAs, correct the path"
            self.warn(self.system[store.key], f"names no file that exists, so the system's CAs are trusted; {remedy}")
            return
        self.put(key, DefaultTrustStore(store.value), store)
        if password := self.system_property("javax.net.ssl.trustStorePassword"):
            self.put(password_key, password.inline(), password)

    def drop_if_system_ca(self, name: str) -> None:
        """Remove a property from `remaining` if its value is `probe`. In librdkafka, that value selects the system's CA
        certificates.
        """
        if name in self.remaining and self.remaining[name].value == "probe":
            del self.remaining[name]

    def warn(self, setting: Property | SystemProperty, reason: str) -> None:
        """Record a warning about a client's property. The recorded warnings are logged later, and only if the
        translation ends without errors.
        """
        self._warnings.append(setting.fault(reason))

    def has_unsupported_option(self) -> bool:
        """Return whether one of the untranslated properties is a SASL setting that the sidecar is known not to support.

        `refuse` will report that option. Callers then do not report missing properties, because the unsupported option
        explains why they are missing.
        """
        return any(why_not_followed(name, self.remaining[name].value) for name in self.starting_with("sasl."))

    def starting_with(self, *prefixes: str) -> list[str]:
        """Return the names of the untranslated properties that start with one of the given prefixes."""
        return [name for name in self.remaining if name.lower().startswith(prefixes)]

    def ignore_unknown_options(self, mechanism: str) -> None:
        """Discard the untranslated JAAS options that Java's login module for the SASL mechanism `mechanism` does not
        read. Java ignores such options too.

        The method `security` reports these options later.
        """
        for name in self.starting_with(JAAS):
            option = self.remaining[name]
            if option.is_optional or is_without_effect(name, option.value):
                continue
            if not (is_option_of(mechanism, name) and why_not_followed(name, option.value)):
                self._unknown_options.append(self.remaining.pop(name))

    def refuse(self, *prefixes: str) -> None:
        """Record an error for each untranslated property whose name starts with one of the given `prefixes`, such as
        `sasl.`.

        No error is recorded for a property that is optional or has no effect.
        """
        for name in self.starting_with(*prefixes):
            setting = self.remaining[name]
            if not (setting.is_optional or is_without_effect(name, setting.value)):
                reason = why_not_followed(name, setting.value)
                if re.search(r"[\s:]", name.removeprefix(JAAS)):
                    reason = "must be NAME=VALUE, with `=` after the name"
                self.faults.append(setting.fault(explain_no_break_space(name) or reason or _UNKNOWN))

    def security(self) -> ClusterSecurity:
        """Validate and return the finished section `cluster.security`, and log the warnings. If there are errors, raise
        a `ConfigError` that lists all of them.
        """
        if self.faults:
            # A misspelt option may be the reason why another is missing.
            unknown = [option.fault(explain_no_break_space(option.key) or _UNKNOWN) for option in self._unknown_options]
            raise ConfigError([*self.faults, *unknown])
        for option in self._unknown_options:
            self.warn(option, "is ignored; it is misspelt, or not an option of this login module")
        security, violations = validate(ClusterSecurity, self._tree)
        if security is None:
            raise ConfigError(self._fault_of(dotted(at[:2]), why) for at, why in violations)
        for warning in sorted(dict.fromkeys(self._warnings), key=lambda warning: warning.line or 0):
            log.warning("%s", warning)
        return security

    def _fault_of(self, key: str, reason: str) -> Fault:
        """Return a `Fault` (a configuration error) for `key`, a key of the sidecar's configuration whose value is
        invalid. The `Fault` points to the client's property that supplied the value.
        """
        origin = self._origins.get(key, self._origins["protocol"])
        if origin.key.startswith(JAAS) and (explanation := explain_no_break_space(origin.value)):
            reason += f"; it {explanation}"
        return origin.fault(reason)
