"""Translates the properties of a Java or librdkafka client into keys of the section `cluster`.

Each step takes the properties that it understands. Those of producers and consumers remain and are ignored, and so are
those of a protocol or mechanism that is not in use. Any other security setting that remains is a fault.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable, Mapping
from dataclasses import replace
from difflib import get_close_matches
from typing import Any, Final
from urllib.parse import quote_plus, unquote

from tidegate.config.cipher_suites import OF_TLS_1_3, openssl_name
from tidegate.config.faults import ConfigError, Fault, dotted
from tidegate.config.jaas import parse_jaas
from tidegate.config.properties import Property, provided
from tidegate.config.sidecar import ClusterSecurity
from tidegate.config.validation import validate
from tidegate.config.values import parse_servers

_JAAS: Final = "sasl.jaas.config "
"""The options of the login module become properties with this prefix."""
_OAUTH: Final = "sasl.oauthbearer."
_WITHOUT_EFFECT: Final = re.compile(
    r"""ssl\.(protocol|(key|trust)manager\.algorithm|secure\.random\.implementation|ca\.certificate\.stores)
    | ssl\.(key|keystore|truststore)\.password
    # Those of brokers, in files that serve both.
    | ssl\.(client\.auth|principal\.mapping\.rules) | sasl\.(enabled\.mechanisms|mechanism\..*|server\..*)
    | sasl\.oauthbearer\.(jwks\..*|expected\..*|allow\..*|\w+\.claim\.name|clock\.skew\.seconds)
    | sasl\.(username|password|kerberos\..*|login\.(refresh|retry|connect|read)\..*)
    | sasl\.jaas\.config\ (serviceName|user_.*|aws(DebugCreds|StsRegion|MaxRetries|MaxBackOffTimeMs)|ssl\.protocol
        |(oauth\.)?ssl\.truststore\.type|oauth\.(username\.claim|access\.token\.is\.jwt|\w+\.timeout\.seconds))""",
    re.VERBOSE,
)
_MEANT_AS_SECURITY: Final = re.compile(r"^(ssl|sasl)[._-]|^protocol$|security[._-]?protocol", re.IGNORECASE)
_MODULES: Final = ("PlainLoginModule", "ScramLoginModule", "OAuthBearerLoginModule", "IAMLoginModule")
_IAM_HANDLERS: Final = ("IAMClientCallbackHandler", "IAMOAuthBearerLoginCallbackHandler")
_HANDLERS: Final = ("OAuthBearerLoginCallbackHandler", "JaasClientOauthLoginCallbackHandler", *_IAM_HANDLERS)
_RETRIEVERS: Final = ("DefaultJwtRetriever", "ClientCredentialsJwtRetriever", "FileJwtRetriever")
_OTHER_TOKENS: Final = "for tokens from elsewhere, use YAML with sasl.token_command or sasl.token_file"


def cluster_keys(properties: Mapping[str, Property]) -> dict[str, Any]:
    """Return `security`, and `bootstrap_servers` if the properties name them.

    Raises:
        ConfigError: with the line and the name of each property that cannot be honoured.
    """
    settings = _Settings(properties)
    keys: dict[str, Any] = {}
    if servers := settings.take("bootstrap.servers", "metadata.broker.list"):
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
    elif meant := next(filter(_is_meant_as_security, properties.values()), None):
        reason = "security.protocol is not set, so nothing would be secured; set it, to PLAINTEXT if that is meant"
        settings.faults.append(replace(meant, key="").fault(reason))
    elif module := next((each for each in properties.values() if "LoginModule" in each.key + each.value), None):
        reason = "has a login module; put it into sasl.jaas.config, with security.protocol and sasl.mechanism"
        settings.faults.append(replace(module, key="").fault(reason))
    return {**keys, "security": settings.security()}


def _text(setting: Property) -> str:
    return setting.value


def _path(setting: Property) -> str:
    # Java reads UTF-8 as ISO 8859-1. A password may have been set that way, but no file is named so.
    with contextlib.suppress(UnicodeError):
        return setting.value.encode("latin-1").decode()
    return setting.value


def _is_meant_as_security(setting: Property) -> bool:
    key = setting.value.partition("=")[0] if setting.key == "export" else setting.key
    return bool(_MEANT_AS_SECURITY.search(key) or get_close_matches(key, ["security.protocol"], cutoff=0.85))


class _Settings:
    """The properties that no step has taken yet, and the section `security` that the others have become."""

    def __init__(self, properties: Mapping[str, Property]) -> None:
        self.remaining = dict(properties)
        self.faults: list[Fault] = []
        self._tree: dict[str, Any] = {"ssl": {}, "sasl": {}}
        self._origins: dict[str, Property] = {}

    def take(self, *names: str) -> Property | None:
        """Take properties that mean the same, and return the first that is not empty."""
        found = [provided(self.remaining.pop(name), self.remaining) for name in names if name in self.remaining]
        return next((setting for setting in found if setting.value), None)

    def choice(self, name: str, accepted: tuple[str, ...], remedy: str) -> str | None:
        """Take a property and return which of the words it is, in any letter case and without a Java package."""
        if (setting := self.take(name)) is None:
            return None
        for word in accepted:
            if word.lower() == setting.value.rpartition(".")[2].lower():
                return word
        self.faults.append(setting.fault(f"must be {' or '.join(accepted)}; {remedy}"))
        return None

    def put(self, key: str, value: object, origin: Property) -> None:
        """Set a key such as `ssl.ca_file`."""
        if (other := self._origins.setdefault(key, origin)) is not origin:
            self.faults.append(origin.fault(f"cannot be combined with {other.key}"))
        section, _, name = key.rpartition(".")
        self._tree.get(section, self._tree)[name] = value

    def copy(self, key: str, *names: str, read: Callable[[Property], object] = _text) -> Property | None:
        """Set a key from the first of these properties, and return that."""
        if setting := self.take(*names):
            self.put(key, read(setting), setting)
        return setting

    def copy_file(self, key: str, locations: tuple[str, ...], contents: tuple[str, ...]) -> Property | None:
        """Set a key from a property that names a file, or from one that has its content."""
        named, inline = self.copy(key, *locations, read=_path), self.copy(key, *contents, read=Property.inline)
        return named or inline

    def starting_with(self, *prefixes: str) -> list[str]:
        """Return the names of the remaining properties with one of these prefixes."""
        return [name for name in self.remaining if name.lower().startswith(prefixes)]

    def refuse(self, *prefixes: str) -> None:
        """Add a fault for each remaining property with one of these prefixes that would change the connection."""
        for name in self.starting_with(*prefixes):
            if (setting := self.remaining[name]).value and not _WITHOUT_EFFECT.fullmatch(name):
                self.faults.append(setting.fault("is a security setting that is not supported, or misspelt"))

    def security(self) -> ClusterSecurity:
        """Return the section; raises `ConfigError` with all faults."""
        if self.faults:
            raise ConfigError(self.faults)
        security, violations = validate(ClusterSecurity, self._tree)
        if security is None:
            origins = self._origins
            raise ConfigError(origins.get(dotted(at[:2]), origins["protocol"]).fault(why) for at, why in violations)
        return security


def _stores(settings: _Settings) -> None:
    for name in ("ssl.truststore.type", "ssl.keystore.type"):
        settings.choice(name, ("JKS", "PKCS12", "PEM"), "`keytool -importkeystore` converts other stores")
    if (location := settings.remaining.get("ssl.ca.location")) and location.value == "probe":
        settings.take(location.key)  # librdkafka's word for the system's authorities.
    if settings.copy_file(
        "ssl.ca_file", ("ssl.truststore.location", "ssl.ca.location"), ("ssl.truststore.certificates", "ssl.ca.pem")
    ):
        settings.copy("ssl.ca_password_file", "ssl.truststore.password", read=Property.inline)
    settings.copy("ssl.crl_file", "ssl.crl.location", read=_path)
    key = settings.copy_file("ssl.key_file", ("ssl.key.location",), ("ssl.keystore.key", "ssl.key.pem"))
    if settings.copy_file(
        "ssl.cert_file",
        ("ssl.keystore.location", "ssl.certificate.location"),
        ("ssl.keystore.certificate.chain", "ssl.certificate.pem"),
    ):
        settings.copy("ssl.key_password_file", "ssl.key.password", "ssl.keystore.password", read=Property.inline)
    elif key:
        settings.faults.append(key.fault("needs ssl.keystore.certificate.chain or ssl.certificate.location"))


def _handshake(settings: _Settings) -> None:
    settings.choice("enable.ssl.certificate.verification", ("true",), "name the brokers' authority in ssl.ca.location")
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


def _sasl(settings: _Settings, protocol: Property) -> None:
    mechanism = settings.take("sasl.mechanism", "sasl.mechanisms")
    if mechanism is None or mechanism.value.upper() == "GSSAPI":
        reason = "GSSAPI, the default, is not supported; set sasl.mechanism to another one that the brokers offer"
        settings.faults.append((mechanism or protocol).fault(reason))
        return
    _login_module(settings)
    handlers = [
        settings.choice(f"sasl.{kind}.callback.handler.class", _HANDLERS, _OTHER_TOKENS) for kind in ("login", "client")
    ]
    name = mechanism.value.upper()
    if name == "OAUTHBEARER" and any(handler in _IAM_HANDLERS for handler in handlers):
        name = "AWS_MSK_IAM"
    settings.put("sasl.mechanism", name, mechanism)
    if name == "OAUTHBEARER":
        _oauth(settings, mechanism)
    else:
        settings.take(*settings.starting_with(_OAUTH))
        if name == "AWS_MSK_IAM":
            settings.copy("sasl.aws_profile", f"{_JAAS}awsProfileName")
            settings.copy("sasl.aws_role_arn", f"{_JAAS}awsRoleArn")
            settings.copy("sasl.aws_role_session_name", f"{_JAAS}awsRoleSessionName")
        else:
            _password(settings, mechanism)
    settings.refuse("sasl.")


def _login_module(settings: _Settings) -> None:
    if (jaas := settings.take("sasl.jaas.config")) is None:
        return
    try:
        module, options = parse_jaas(jaas.value)
    except ValueError as error:
        raise ConfigError([*settings.faults, jaas.fault(str(error))]) from None
    if module.rpartition(".")[2] not in _MODULES:
        raise ConfigError([*settings.faults, jaas.fault(f"must have the login module {' or '.join(_MODULES)}")])
    for name, value in options.items():
        settings.remaining[_JAAS + name] = replace(jaas, key=_JAAS + name, value=value)


def _password(settings: _Settings, mechanism: Property) -> None:
    username = settings.copy("sasl.username", f"{_JAAS}username", "sasl.username")
    password = settings.copy("sasl.password_file", f"{_JAAS}password", "sasl.password", read=Property.inline)
    if not (username and password):
        reason = "needs username and password in sasl.jaas.config, or sasl.username and sasl.password"
        settings.faults.append(mechanism.fault(reason))
    if (delegated := settings.take(f"{_JAAS}tokenauth")) and delegated.value.lower() == "true":
        settings.put("sasl.extensions", ["tokenauth=true"], delegated)


def _oauth(settings: _Settings, mechanism: Property) -> None:
    settings.choice(f"{_OAUTH}method", ("oidc",), _OTHER_TOKENS)
    settings.choice(f"{_OAUTH}grant.type", ("client_credentials",), _OTHER_TOKENS)
    settings.choice(f"{_OAUTH}jwt.retriever.class", _RETRIEVERS, _OTHER_TOKENS)
    settings.copy("sasl.extensions", f"{_OAUTH}extensions")
    prefix = f"{_JAAS}extension_"
    if extensions := [settings.remaining.pop(name) for name in settings.starting_with(prefix)]:
        pairs = [f"{each.key.removeprefix(prefix)}={each.value}" for each in extensions]
        settings.put("sasl.extensions", pairs, extensions[0])
    url = settings.take(f"{_OAUTH}token.endpoint.url", f"{_JAAS}oauth.token.endpoint.uri")
    if url and url.value.startswith("file:"):
        settings.put("sasl.token_file", unquote(url.value.removeprefix("file:").removeprefix("//")), url)
    elif url:
        _client_credentials(settings, url)
    elif not settings.copy_file(
        "sasl.token_file", (f"{_JAAS}oauth.access.token.location",), (f"{_JAAS}oauth.access.token",)
    ):
        settings.faults.append(mechanism.fault(f"needs {_OAUTH}token.endpoint.url; {_OTHER_TOKENS}"))


def _client_credentials(settings: _Settings, url: Property) -> None:
    """Each setting has a name in Kafka 4.1, in librdkafka, in earlier Kafka, and in Strimzi's login handler."""
    settings.put("sasl.token_endpoint", url.value, url)
    encodes = settings.choice(f"{_OAUTH}header.urlencode", ("true", "false"), "the default is false") == "true"
    for part, key, read in (("id", "client_id", _text), ("secret", "client_secret_file", Property.inline)):
        option = f"client{part.title()}"
        names = (f"{_OAUTH}client.credentials.client.{part}", f"{_OAUTH}client.{part}")
        if found := settings.take(*names, _JAAS + option, f"{_JAAS}oauth.client.{part}"):
            settings.put(
                f"sasl.{key}",
                read(replace(found, value=quote_plus(found.value, errors="replace")) if encodes else found),
                found,
            )
        else:
            settings.faults.append(url.fault(f"needs {option} in sasl.jaas.config, or {names[0]}"))
    settings.copy("sasl.scope", f"{_OAUTH}scope", f"{_JAAS}scope", f"{_JAAS}oauth.scope")

    def of_trust_store(name: str) -> tuple[str, str]:
        return f"{_JAAS}ssl.truststore.{name}", f"{_JAAS}oauth.ssl.truststore.{name}"

    settings.copy_file(
        "sasl.token_endpoint_ca_file",
        (*of_trust_store("location"), "https.ca.location"),
        (*of_trust_store("certificates"), "https.ca.pem"),
    )
    settings.copy("sasl.token_endpoint_ca_password_file", *of_trust_store("password"), read=Property.inline)
