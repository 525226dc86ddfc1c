"""Translates a client's Kerberos settings, for `client_settings`: Java's Krb5LoginModule, or librdkafka's properties.

The result has the principal that the client itself would log in as. Where that cannot be known, there is a fault.
"""

from __future__ import annotations

import os
import re
from typing import Final

from tidegate.config.properties import Property
from tidegate.config.translation import JAAS, Translation, as_path

MODULE: Final = "Krb5LoginModule"
KERBEROS: Final = "sasl.kerberos."
_KEYTAB_KEY: Final = "sasl.kerberos_keytab_file"
_PRINCIPAL_KEY: Final = "sasl.kerberos_principal"
_LIBRDKAFKAS_PRINCIPAL: Final = "kafkaclient"
_WITHOUT_EFFECT: Final = (
    *("storeKey", "doNotPrompt", "refreshKrb5Config", "renewTGT", "isInitiator"),
    *("useFirstPass", "tryFirstPass", "storePass", "clearPass"),
    # Common in files, but unknown to Java's module.
    *("client", "renewTicket"),
)
_JVM_VARIABLES: Final = ("KAFKA_OPTS", "JAVA_OPTS", "JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS")
_KINIT: Final = r"(\S*/)?kinit( -[RV])*"
_FROM_KEYTAB: Final = rf"{_KINIT}( -k)? -k?t %\{{sasl\.kerberos\.keytab\}}( -k)? %\{{sasl\.kerberos\.principal\}}"
_USES_KEYTAB: Final = re.compile(rf"({_KINIT} \|\| )?{_FROM_KEYTAB}( \|\| {_FROM_KEYTAB})?")
_KEEPS_CACHE: Final = re.compile(rf"{_KINIT}|(\S*/)?true|:|echo( [\w .]*)?")


def translate_kerberos(settings: Translation, origin: Property, module: Property | None) -> None:
    """Set the keys `kerberos_*`.

    Args:
        origin: the property that has selected GSSAPI.
        module: `sasl.jaas.config`, whose options are among the properties by now; None without it.
    """
    in_module, in_file = settings.take(f"{JAAS}serviceName"), settings.take(f"{KERBEROS}service.name")
    if in_module and in_file and in_module.value != in_file.value:
        settings.faults.append(in_module.fault(f"must be the same as {in_file.key}, or left out"))
    elif service := in_module or in_file:
        settings.put("sasl.kerberos_service_name", service.value, service)
    if module is not None:
        _of_java(settings, module)
    else:
        _of_librdkafka(settings, origin)


def _of_java(settings: Translation, module: Property) -> None:
    settings.take(*(JAAS + name for name in _WITHOUT_EFFECT))
    uses_keytab, uses_cache = _is_true(settings, "useKeyTab"), _is_true(settings, "useTicketCache")
    keytab, cache = settings.take(f"{JAAS}keyTab"), settings.take(f"{JAAS}ticketCache")
    principal = settings.copy(_PRINCIPAL_KEY, f"{JAAS}principal")
    path = keytab and re.sub("^(FILE|file):", "", as_path(keytab))
    # With both, Java prefers the cache. But it takes only this principal's ticket from there, and a keytab lasts.
    if uses_keytab and principal and keytab and path and (not uses_cache or os.path.exists(path)):
        settings.put(_KEYTAB_KEY, path, keytab)
    elif uses_cache:
        if cache:
            settings.put("sasl.kerberos_ticket_cache", as_path(cache), cache)
    else:
        reason = "needs useKeyTab=true with keyTab and principal, or useTicketCache=true; nobody can type a password"
        settings.faults.append(module.fault(reason))


def _is_true(settings: Translation, option: str) -> bool:
    setting = settings.take(JAAS + option)
    return setting is not None and setting.value.lower() == "true"


def _of_librdkafka(settings: Translation, origin: Property) -> None:
    keytab, principal = settings.take(f"{KERBEROS}keytab"), settings.take(f"{KERBEROS}principal")
    command, interval = settings.take(f"{KERBEROS}kinit.cmd"), settings.take(f"{KERBEROS}min.time.before.relogin")
    if not (keytab or principal) and (variable := _names_jaas_file()):
        reason = f"has no login, and {variable} names a JAAS file; copy its module KafkaClient into sasl.jaas.config"
        settings.faults.append(origin.fault(reason))
    # librdkafka only ever reads the default ticket cache. The keytab is for the command that fills it.
    words = command and " ".join(re.sub("[\"']", "", command.value).split())
    if (interval and interval.value == "0") or (words and _KEEPS_CACHE.fullmatch(words)):
        keytab = None
    elif command and words and not _USES_KEYTAB.fullmatch(words):
        reason = (
            "is not run; leave it out, and set sasl.kerberos.keytab and sasl.kerberos.principal, or run it yourself"
        )
        settings.faults.append(command.fault(reason))
    if keytab:
        settings.put(_KEYTAB_KEY, as_path(keytab).removeprefix("FILE:"), keytab)
    if named := principal or keytab:
        settings.put(_PRINCIPAL_KEY, principal.value if principal else _LIBRDKAFKAS_PRINCIPAL, named)


def _names_jaas_file() -> str | None:
    """Return the environment variable from which a Java client would take its login."""
    return next((name for name in _JVM_VARIABLES if "java.security.auth.login.config" in os.getenv(name, "")), None)
