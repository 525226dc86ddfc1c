"""Translates the properties of a Java or librdkafka client into the section `cluster` of the sidecar's configuration.

Each step removes the properties that it understands from a `Translation`. Producer and consumer settings remain and are
ignored, and so are the settings of a protocol or mechanism that is not in use. Any other security setting that remains
is an error. There are two exceptions: settings that `client_options` lists as having no effect, and options that the
JAAS login module does not know.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Mapping
from dataclasses import replace
from difflib import get_close_matches
from typing import Any, Final, get_args

from tidegate.config.cipher_suites import OF_TLS_1_3, openssl_name
from tidegate.config.clients.client_options import CANONICAL_LOOKUP, OF_LIBRDKAFKA, OTHER_TOKENS
from tidegate.config.clients.kcat_lines import SERVERS
from tidegate.config.clients.kerberos_settings import KERBEROS, translate_kerberos
from tidegate.config.clients.login_module import KERBEROS_MODULE, take_login_module
from tidegate.config.clients.oauth_settings import OAUTH, add_strimzi_variables, translate_oauth
from tidegate.config.clients.properties import Property
from tidegate.config.clients.system_properties import JAAS_FILE, SECONDARY_VARIABLES, SystemProperties
from tidegate.config.clients.translation import JAAS, Translation, as_path
from tidegate.config.faults import ConfigError, Fault
from tidegate.config.sidecar import SaslMechanism
from tidegate.config.values import parse_servers

log = logging.getLogger("tidegate.config")

_OF_SECURITY: Final = re.compile(r"(ssl|sasl)[._-]|security\.protocol$", re.IGNORECASE)
_LIKE_PROTOCOL: Final = re.compile(r"^protocol$|security[._-]?protocol", re.IGNORECASE)
_LIKE_SERVERS: Final = re.compile(r"bootstrap[._-]?(server|broker)", re.IGNORECASE)
_PREFIXED_PROTOCOL: Final = re.compile(r"(?!ssl\.|sasl\.)([\w.-]{1,100}\.)security\.protocol")
_TLS_PREFIX: Final = re.compile(r"(^|[,\s])(SASL_)?SSL://", re.IGNORECASE)
_TRUE_TO_LIBRDKAFKA: Final = ("true", "t", "1")
_MECHANISMS: Final = get_args(get_args(SaslMechanism)[0])
_IAM_HANDLERS: Final = ("IAMClientCallbackHandler", "IAMOAuthBearerLoginCallbackHandler")
_STRIMZI_HANDLER: Final = "JaasClientOauthLoginCallbackHandler"
_HANDLERS: Final = ("OAuthBearerLoginCallbackHandler", _STRIMZI_HANDLER, *_IAM_HANDLERS)
_DEFAULT_HANDLERS: Final = (
    "SaslClientCallbackHandler",
    "OAuthBearerSaslClientCallbackHandler",
    "KerberosClientCallbackHandler",
)
_RENAME_ALL: Final = (
    "write a properties file that has all of these settings under Kafka's names, in lower case and with dots, and "
    "without `export`, a prefix such as KAFKA_, or quotes around a whole value: bootstrap.servers, security.protocol, "
    "sasl.mechanism, either sasl.jaas.config or sasl.username and sasl.password, and any other sasl.* and ssl.* keys"
)
"""The advice for a file whose keys are written like environment variables."""
_NO_SERVERS: Final = "has no bootstrap.servers"
_RENAME_SERVERS: Final = "if this line has the brokers, it needs exactly the name bootstrap.servers"


def cluster_keys(properties: Mapping[str, Property], system: SystemProperties | None = None) -> dict[str, Any]:
    """Translate a client's properties, and return the sidecar's configuration keys `security` and `bootstrap_servers`.

    `bootstrap_servers` is missing if the properties name no brokers.

    Args:
        system: Java's system properties. They supplement the client's properties, unless the client's properties are
            clearly for librdkafka.

    Raises:
        ConfigError: some properties are invalid or not supported. The error has the line and the name of each.
    """
    is_java = "sasl.jaas.config" in properties or not any(map(OF_LIBRDKAFKA.fullmatch, properties))
    if system is None or not is_java:
        return _translate(properties, None)
    try:
        return _translate(properties, system)
    except ConfigError as error:
        if JAAS_FILE not in system or (keys := _without_jaas_file(properties, system)) is None:
            raise
        log.warning("%s", system[JAAS_FILE].fault(f"is ignored: {error}"))
        return keys


def nothing_found(properties: Mapping[str, Property], name: str) -> ConfigError:
    """Return the error for the file `name`, whose `properties` set neither brokers nor a security protocol."""
    reason = "has no brokers and no security.protocol that the sidecar can use"
    remedy = "name a Kafka client's properties file, or add bootstrap.servers or security.protocol to this file"
    return ConfigError([_missing_servers(properties, name, reason, remedy)])


def no_brokers(properties: Mapping[str, Property], name: str, setting: str) -> Fault:
    """Return the error for the file `name`, whose `properties` set no brokers. The user could also give the brokers
    with the option or key `setting`.
    """
    return _missing_servers(properties, name, _NO_SERVERS, f"add them, or name the brokers ({setting})")


def check_unread_servers(properties: Mapping[str, Property], name: str) -> None:
    """Report each line of the file `name` that looks like `bootstrap.servers`. Call this only if `properties` set no
    brokers.

    A correct key with a prefix, such as `producer.bootstrap.servers`, causes only a warning, because the line may be
    meant for another program.

    Raises:
        ConfigError: with each line whose key is misspelt.
    """
    faults = []
    for setting in properties.values():
        if setting.key not in SERVERS and is_like_servers(_name(setting)):
            fault = Fault(name=name, line=setting.line, reason=f"{_NO_SERVERS}; {_RENAME_SERVERS}")
            if setting.key.endswith(tuple(f".{key}" for key in SERVERS)):
                log.warning("%s", fault)
            else:
                faults.append(fault)
    if faults:
        raise ConfigError(faults)


def is_like_servers(key: str) -> bool:
    """Return whether `key` resembles the name of a client's property for the brokers."""
    return bool(_LIKE_SERVERS.search(key) or get_close_matches(key.lower(), SERVERS, cutoff=0.85))


def _missing_servers(properties: Mapping[str, Property], name: str, reason: str, remedy: str) -> Fault:
    """Return a `Fault` that points to the first line that looks like `bootstrap.servers`. Without such a line, the
    `Fault` ends with `remedy`.
    """
    for setting in properties.values():
        if setting.key in SERVERS:
            return Fault(name=name, line=setting.line, reason=f"{reason}; the value in this line is empty")
        if is_like_servers(_name(setting)):
            return Fault(name=name, line=setting.line, reason=f"{reason}; {_RENAME_SERVERS}")
    return Fault(name=name, reason=f"{reason}; {remedy}")


def _without_jaas_file(properties: Mapping[str, Property], system: SystemProperties) -> dict[str, Any] | None:
    """Translate the client's properties as if no JAAS file had been given with `-Djava.security.auth.login.config`.
    Return the resulting keys of the sidecar's configuration. Return None if the client's login needs that JAAS file.

    If the login settings are complete without the file, the file might be meant for another program. If that `-D`
    option is in one of the `SECONDARY_VARIABLES` and overrides an earlier option, the earlier option's JAAS file is
    tried instead.
    """
    named = system[JAAS_FILE]
    others = {name: each for name, each in system.items() if name != JAAS_FILE}
    try:
        if named.variable in SECONDARY_VARIABLES:
            return cluster_keys(properties, others | ({JAAS_FILE: named.overridden} if named.overridden else {}))
        keys = _translate(properties, others)
    except ConfigError:
        return None
    # Without a module, Kerberos would log in as whoever has a ticket in the default cache.
    return None if keys["security"].sasl.mechanism == "GSSAPI" else keys


def _translate(properties: Mapping[str, Property], system: SystemProperties | None) -> dict[str, Any]:
    settings = Translation(properties, system)
    keys: dict[str, Any] = {}
    if servers := settings.take(*SERVERS):
        try:
            keys["bootstrap_servers"] = parse_servers(servers.value)
        except ValueError as error:
            settings.faults.append(servers.fault(str(error)))
    if protocol := settings.copy("protocol", "security.protocol"):
        if protocol.value.upper() in ("SSL", "SASL_SSL"):
            _stores(settings)
            _handshake(settings)
            settings.refuse("ssl.", "security.providers")
        if protocol.value.upper() in ("SASL_PLAINTEXT", "SASL_SSL"):
            _sasl(settings, protocol)
    elif misnamed := next(filter(_is_misnamed_protocol, properties.values()), None):
        reason = (
            "the sidecar does not read security.protocol under this name, so it would connect without TLS or "
            f"SASL; {_remedy_for_protocol(_name(misnamed))}"
        )
        settings.faults.append(replace(misnamed, key="").fault(reason))
    elif meant := next((each for each in properties.values() if _OF_SECURITY.match(_name(each))), None):
        remedy = "set it (to PLAINTEXT if you want neither)" if "." in _name(meant) else _RENAME_ALL
        reason = f"security.protocol is not set, so the sidecar would connect without TLS or SASL; {remedy}"
        settings.faults.append(replace(meant, key="").fault(reason))
    elif module := next((each for each in properties.values() if "LoginModule" in each.key + each.value), None):
        reason = "has a login module; put it into sasl.jaas.config, with security.protocol and sasl.mechanism"
        settings.faults.append(replace(module, key="").fault(reason))
    if servers and not protocol and _TLS_PREFIX.search(servers.value):
        remedy = "set security.protocol, or remove the prefix"
        settings.warn(servers, f"has a prefix that asks for TLS, but connections are in plaintext; {remedy}")
    security = settings.security()
    return {**keys, "security": security.with_canonical_names() if _asks_for_canonical_names(settings) else security}


def _name(setting: Property) -> str:
    return setting.value.partition("=")[0] if setting.key == "export" else setting.key


def _is_misnamed_protocol(setting: Property) -> bool:
    if setting.key == "security.protocol":
        return False
    key = _name(setting)
    return bool(_LIKE_PROTOCOL.search(key) or get_close_matches(key, ["security.protocol"], cutoff=0.85))


def _remedy_for_protocol(misnamed_key: str) -> str:
    if prefixed := _PREFIXED_PROTOCOL.fullmatch(misnamed_key):
        return (
            f"copy all login and TLS keys that have the prefix `{prefixed[1]}`, and remove that prefix from the copies "
            "(security.protocol, sasl.* and ssl.*)"
        )
    if "." not in misnamed_key and not misnamed_key.islower():
        return _RENAME_ALL
    return (
        "add a line with exactly the name security.protocol, without a prefix. The other settings need Kafka's exact "
        "names too, such as sasl.mechanism, sasl.username, sasl.password and ssl.ca.location"
    )


def _asks_for_canonical_names(settings: Translation) -> bool:
    try:
        lookup = settings.take("client.dns.lookup")
    except ConfigError:
        return False  # A config provider's variable has no value. Most logins work without this setting.
    return lookup is not None and lookup.value.lower() == CANONICAL_LOOKUP


def _stores(settings: Translation) -> None:
    for name in ("ssl.truststore.type", "ssl.keystore.type"):
        settings.choice(name, ("JKS", "PKCS12", "PEM"), "`keytool -importkeystore` converts other stores")
    settings.drop_if_system_ca("ssl.ca.location")
    settings.copy_trust_store(
        "ssl.",
        ("ssl.truststore.location", "ssl.ca.location"),
        ("ssl.truststore.certificates", "ssl.ca.pem"),
        ("ssl.truststore.password",),
    )
    settings.copy("ssl.crl_file", "ssl.crl.location", read=as_path)
    if all(settings.has(f"ssl.{part}.location") for part in ("keystore", "certificate", "key")):
        # librdkafka loads the key store last, and so replaces the certificate and the key.
        settings.take("ssl.key.location")
    key = settings.copy_file("ssl.key_file", ("ssl.key.location",), ("ssl.keystore.key", "ssl.key.pem"))
    if settings.copy_file(
        "ssl.cert_file",
        ("ssl.keystore.location", "ssl.certificate.location"),
        ("ssl.keystore.certificate.chain", "ssl.certificate.pem"),
    ):
        # Java decrypts the key with `ssl.key.password`. librdkafka uses only `ssl.keystore.password` for a key store.
        of_key = settings.take("ssl.key.password")
        of_store = settings.take("ssl.keystore.password")
        if password := of_key or of_store:
            settings.put("ssl.key_password_file", password.inline(fallback=of_store), password)
    elif key:
        settings.faults.append(key.fault("needs ssl.keystore.certificate.chain or ssl.certificate.location"))


def _handshake(settings: Translation) -> None:
    verification = settings.take("enable.ssl.certificate.verification")
    if verification and verification.value.lower() not in _TRUE_TO_LIBRDKAFKA:
        settings.faults.append(verification.fault("must be true; name the brokers' CA certificate in ssl.ca.location"))
    if check := settings.remaining.get("ssl.endpoint.identification.algorithm"):
        algorithm = settings.choice(check.key, ("https", "none"), "empty is the same as none")
        settings.put("ssl.verify_hostname", algorithm == "https", check)
    only_tls_1_3 = None
    if (versions := settings.take("ssl.enabled.protocols")) and "TLSv1.2" not in versions.value:
        only_tls_1_3 = versions
        if "TLSv1.3" not in versions.value:
            settings.faults.append(versions.fault("must have TLSv1.2 or TLSv1.3"))
    if suites := settings.take("ssl.cipher.suites"):
        names = suites.value.replace(",", " ").split()
        if 0 < len(OF_TLS_1_3.intersection(names)) < len(OF_TLS_1_3):
            reason = f"cannot restrict TLS 1.3; name none or all of {', '.join(sorted(OF_TLS_1_3))}"
            settings.faults.append(suites.fault(reason))
        if older := [openssl_name(name) for name in names if name not in OF_TLS_1_3]:
            settings.put("ssl.cipher_suites", older, suites)
        else:
            only_tls_1_3 = suites
    if only_tls_1_3:
        settings.put("ssl.min_version", "TLSv1.3", only_tls_1_3)


def _sasl(settings: Translation, protocol: Property) -> None:
    mechanism = settings.take("sasl.mechanism", "sasl.mechanisms")
    if mechanism is None or mechanism.value.upper() == "GSSAPI":
        _gssapi(settings, protocol, mechanism)
        return
    take_login_module(settings, mechanism.value.upper())
    handlers = [_handler(settings, f"sasl.{kind}.callback.handler.class") for kind in ("login", "client")]
    name = mechanism.value.upper()
    if name == "OAUTHBEARER" and any(handler in _IAM_HANDLERS for handler in handlers):
        name = "AWS_MSK_IAM"
    settings.put("sasl.mechanism", name, mechanism)
    if name not in _MECHANISMS:
        return  # Validation will list the valid mechanisms. What else is missing depends on the mechanism.
    if name == "OAUTHBEARER":
        if _STRIMZI_HANDLER in handlers:
            add_strimzi_variables(settings)
        translate_oauth(settings, mechanism)
    else:
        settings.take(*settings.starting_with(OAUTH))
        if name == "AWS_MSK_IAM":
            _aws(settings)
        else:
            _password(settings, mechanism)
    settings.ignore_unknown_options(name)
    settings.refuse("sasl.")


def _gssapi(settings: Translation, protocol: Property, mechanism: Property | None) -> None:
    """Translate the properties of a Kerberos (GSSAPI) login.

    GSSAPI is the default mechanism of all clients. But if a file sets no mechanism and does not mention Kerberos, the
    user has more likely forgotten `sasl.mechanism`, so that is reported as an error.
    """
    jaas = settings.remaining.get("sasl.jaas.config")
    is_meant = (
        KERBEROS_MODULE in jaas.value if jaas else settings.starting_with(KERBEROS) or JAAS_FILE in settings.system
    )
    if mechanism is None and (not is_meant or "sasl.username" in settings.remaining):
        settings.faults.append(protocol.fault("needs sasl.mechanism; the default, GSSAPI, is for Kerberos"))
        return
    settings.put("sasl.mechanism", "GSSAPI", mechanism or protocol)
    translate_kerberos(settings, take_login_module(settings, "GSSAPI"))
    _handler(settings, "sasl.client.callback.handler.class")
    settings.take(*settings.starting_with(OAUTH))
    settings.ignore_unknown_options("GSSAPI")
    settings.refuse("sasl.")


def _handler(settings: Translation, name: str) -> str | None:
    if name in settings.remaining and settings.remaining[name].value.rpartition(".")[2] in _DEFAULT_HANDLERS:
        del settings.remaining[name]
    return settings.choice(name, _HANDLERS, f"the sidecar cannot run Java code; {OTHER_TOKENS}")


def _password(settings: Translation, mechanism: Property) -> None:
    username = settings.copy("sasl.username", f"{JAAS}username", "sasl.username")
    password = settings.copy("sasl.password_file", f"{JAAS}password", "sasl.password", read=Property.inline)
    if not (username and password):
        reason = "needs username and password in sasl.jaas.config, or sasl.username and sasl.password"
        if settings.reads_system:
            reason += f", or a JAAS file with both: KAFKA_OPTS=-D{JAAS_FILE}=FILE"
        settings.faults.append(mechanism.fault(reason))
    if (delegated := settings.take(f"{JAAS}tokenauth")) and delegated.value.lower() == "true":
        settings.put("sasl.extensions", ["tokenauth=true"], delegated)


def _aws(settings: Translation) -> None:
    if settings.copy("sasl.aws_profile", f"{JAAS}awsProfileName"):
        if role := settings.take(f"{JAAS}awsRoleArn"):
            remedy = "to assume it, leave awsProfileName out, and set AWS_PROFILE"
            settings.warn(
                role, f"this role is not assumed, because awsProfileName takes precedence, as in Java; {remedy}"
            )
    elif settings.copy("sasl.aws_role_arn", f"{JAAS}awsRoleArn"):
        settings.copy("sasl.aws_role_session_name", f"{JAAS}awsRoleSessionName")
        settings.copy("sasl.aws_role_external_id", f"{JAAS}awsRoleExternalId")
        settings.copy("sasl.aws_sts_region", f"{JAAS}awsStsRegion")
