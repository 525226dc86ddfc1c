"""Translates a client's OAUTHBEARER properties into the sidecar's configuration. It understands the property names of
Kafka's Java client, of librdkafka and of Strimzi's login handler.
"""

from __future__ import annotations

import os
import re
from dataclasses import replace
from typing import Final
from urllib.parse import quote_plus, unquote, unquote_plus

from tidegate.config.clients.client_options import OTHER_TOKENS
from tidegate.config.clients.properties import Property
from tidegate.config.clients.translation import JAAS, Translation, as_text
from tidegate.config.faults import ConfigError
from tidegate.config.sidecar import HOUR_MS, Sasl

OAUTH: Final = "sasl.oauthbearer."
_STRIMZI: Final = f"{JAAS}oauth."
_RETRIEVERS: Final = ("DefaultJwtRetriever", "ClientCredentialsJwtRetriever", "FileJwtRetriever")
_STRIMZI_OPTIONS: Final = (
    *("client.id", "client.secret", "client.credentials.grant.type", "token.endpoint.uri", "scope", "audience"),
    *("access.token", "access.token.location", "refresh.token", "refresh.token.location"),
    *("password.grant.username", "client.assertion", "client.assertion.location"),
    *(f"ssl.truststore.{part}" for part in ("location", "certificates", "password", "type")),
    *("ssl.endpoint.identification.algorithm", "connect.timeout.seconds", "read.timeout.seconds"),
    *("http.retries", "http.retry.pause.millis"),
)
"""The options, without their prefix `oauth.`, that Strimzi's handler also reads from `-D` options and environment
variables.
"""
_OF_KAFKAS_HANDLER: Final = re.compile(
    rf"{JAAS}(clientId|clientSecret|scope|extension_.*)"
    rf"|{re.escape(OAUTH)}(token\.endpoint\.url|scope|extensions|client\.(credentials\.client\.)?(id|secret))"
)
_FOR_A_USER: Final = ("refresh.token", "refresh.token.location", "password.grant.username")
_EMPTY: Final = "is empty, and Strimzi's client would use the empty value; remove it"
_EXTENSION: Final = re.compile(r"(?:\\.|[^,])+", re.DOTALL)
_ESCAPES: Final = {"t": "\t", "n": "\n", "r": "\r", "0": "\0"}
_LOOPBACK: Final = re.compile(r"(localhost|127(\.\d+){3}|\[::1\])([:/]|$)")


def add_strimzi_variables(settings: Translation) -> None:
    """Strimzi's login handler also reads its OAuth properties from environment variables and from Java's `-D` options.
    Find the OAuth properties in these two places, and add them to the client's untranslated properties
    (`settings.remaining`).

    The handler prefers Java's `-D` options, then environment variables, and then the options of the login module. It
    ignores the options of Kafka's own handler, so those are removed with a warning.
    """
    remaining = settings.remaining
    extensions = [name.removeprefix(_STRIMZI) for name in settings.starting_with(f"{_STRIMZI}sasl.extension.")]
    for option in (*_STRIMZI_OPTIONS, *extensions):
        key, name = f"oauth.{option}", _STRIMZI + option
        if system := settings.system.get(key):
            source, value, shown = system.variable, system.value, f"-D{key} in {system.variable}"
        elif variable := next((each for each in (re.sub("[.-]", "_", key).upper(), key) if each in os.environ), None):
            source, value, shown = variable, os.environ[variable], f"${variable}"
        else:
            continue
        if (written := remaining.get(name)) and written.value != value:
            settings.warn(written, f"is not used, because {shown} takes precedence, as in Strimzi's client")
        remaining[name] = Property(source=source, line=None, key=name, value=value, is_optional=True)
    for name in list(filter(_OF_KAFKAS_HANDLER.fullmatch, remaining)):
        settings.warn(
            remaining.pop(name), "is ignored, because Strimzi's handler reads only options that begin with `oauth.`"
        )
    _select_strimzi_grant(settings)
    if (kind := remaining.get(f"{_STRIMZI}ssl.truststore.type")) is None or kind.value.upper() != "PEM":
        unused, used = "certificates", "location"
    else:
        unused, used = "location", "certificates"
    if (store := remaining.get(f"{_STRIMZI}ssl.truststore.{used}")) and store.value:
        remaining.pop(f"{_STRIMZI}ssl.truststore.{unused}", None)


def _select_strimzi_grant(settings: Translation) -> None:
    """Determine which OAuth credentials Strimzi's login handler would use, if the client's properties contain several
    kinds. Properties with credentials that the handler would ignore are removed from `settings`.

    Raise `ConfigError` if the credentials in use are empty, or if the sidecar does not support them.

    The handler uses the first of these that is set, even if it is empty: an access token, a user's refresh token or
    password, a client secret, a client assertion.
    """

    def first(*options: str) -> Property | None:
        return next(filter(None, (settings.remaining.get(_STRIMZI + option) for option in options)), None)

    for kind in ("access.token", "refresh.token", "client.assertion"):
        if (location := first(f"{kind}.location")) and not location.value:
            raise ConfigError([location.fault(_EMPTY)])
    if token := first("access.token.location", "access.token"):
        if not token.value:
            raise ConfigError([token.fault(_EMPTY)])
        if token.key.endswith(".location"):
            settings.remaining.pop(f"{_STRIMZI}access.token", None)
    elif grant := first(*_FOR_A_USER):
        reason = f"the sidecar uses OAuth's client credentials grant, and cannot log in for a user; {OTHER_TOKENS}"
        raise ConfigError([grant.fault(reason)])
    elif not first("client.secret") and (assertion := first("client.assertion.location", "client.assertion")):
        raise ConfigError([assertion.fault(f"the sidecar sends a client secret, not a JWT assertion; {OTHER_TOKENS}")])
    elif (grant := first("client.credentials.grant.type")) and not grant.value:
        raise ConfigError([grant.fault(_EMPTY)])
    elif not first("token.endpoint.uri") and (module := next(iter(settings.starting_with(JAAS)), None)):
        reason = "needs oauth.token.endpoint.uri or oauth.access.token for Strimzi's handler"
        raise ConfigError([replace(settings.remaining[module], key=JAAS.strip()).fault(reason)])
    for name in settings.starting_with(f"{_STRIMZI}client.assertion", f"{_STRIMZI}password.grant."):
        del settings.remaining[name]


def _extensions(setting: Property) -> list[str]:
    """Split a comma-separated list of SASL extensions as librdkafka does. A comma after a backslash is part of a
    value.
    """
    entries = _EXTENSION.findall(setting.value)
    return [
        re.sub(r"\\(.)", lambda it: _ESCAPES.get(it[1], it[1]), entry.strip()) for entry in entries if entry.strip()
    ]


def translate_oauth(settings: Translation, mechanism: Property) -> None:
    """Translate the client's OAUTHBEARER properties into the sidecar's configuration. The resulting keys say where the
    sidecar gets OAuth tokens, and which SASL extensions it sends.
    """
    is_librdkafka = settings.choice(f"{OAUTH}method", ("oidc",), OTHER_TOKENS) is not None
    settings.choice(f"{OAUTH}grant.type", ("client_credentials",), OTHER_TOKENS)
    settings.choice(f"{OAUTH}jwt.retriever.class", _RETRIEVERS, OTHER_TOKENS)
    settings.copy("sasl.extensions", f"{OAUTH}extensions", read=_extensions)
    if (own := settings.remaining.get(f"{OAUTH}token.endpoint.url")) and own.value:
        # Kafka's handler ignores the options of Strimzi's.
        for name in settings.starting_with(_STRIMZI):
            settings.warn(settings.remaining.pop(name), "is ignored; only Strimzi's login handler reads it")
    for prefix in (f"{JAAS}extension_", f"{_STRIMZI}sasl.extension."):
        if extensions := [settings.remaining.pop(name) for name in settings.starting_with(prefix)]:
            pairs = [f"{each.key.removeprefix(prefix)}={each.value}" for each in extensions]
            settings.put("sasl.extensions", pairs, extensions[0])
    if settings.copy_file("sasl.token_file", (f"{_STRIMZI}access.token.location",), (f"{_STRIMZI}access.token",)):
        # As in Strimzi's handler, a given access token overrides all options for requesting a token.
        settings.take(*settings.starting_with(_STRIMZI))
    elif url := settings.take(f"{OAUTH}token.endpoint.url", f"{_STRIMZI}token.endpoint.uri"):
        if url.value.startswith("file:"):
            settings.put("sasl.token_file", unquote(url.value.removeprefix("file:").removeprefix("//")), url)
            # Kafka's client ignores these options if the token comes from a file.
            settings.take(f"{JAAS}clientId", f"{JAAS}clientSecret", f"{JAAS}scope", f"{OAUTH}scope")
        else:
            _endpoint(settings, url, is_librdkafka=is_librdkafka)
    elif not settings.has_unsupported_option():
        settings.faults.append(mechanism.fault(f"needs {OAUTH}token.endpoint.url; {OTHER_TOKENS}"))


def _endpoint(settings: Translation, url: Property, *, is_librdkafka: bool) -> None:
    address = url.value
    if is_librdkafka and "://" not in address:
        # HTTP is curl's default scheme, and Google's instructions rely on that default.
        address = f"http://{address}"
        if not _LOOPBACK.match(url.value):
            settings.warn(url, "has no scheme, so the secret is sent without TLS; begin it with https:// or http://")
    settings.put("sasl.token_endpoint", address, url)
    encodes = settings.choice(f"{OAUTH}header.urlencode", ("true", "false"), "the default is false") == "true"
    _client(settings, url, encodes=encodes)
    _parameters(settings, encodes=encodes)
    _endpoint_trust_store(settings, has_tls=address.lower().startswith("https:"))
    _timeouts(settings)
    if (proxy := settings.system.get("https.proxyHost")) and not {"https_proxy", "HTTPS_PROXY"} & os.environ.keys():
        settings.warn(proxy, "is ignored; if the token endpoint is behind this proxy, set https_proxy")
    if (accept := settings.take(f"{_STRIMZI}include.accept.header")) and accept.value.lower() != "true":
        settings.warn(
            accept,
            "is ignored, and the sidecar asks the token endpoint for JSON; if the endpoint refuses that, use "
            "sasl.token_command",
        )


def _client(settings: Translation, url: Property, *, encodes: bool) -> None:
    """Copy the OAuth client id and client secret from the Kafka client's properties to the sidecar's configuration.

    Each of the two has four possible names: in Kafka 4.1, in librdkafka, in earlier Kafka, and in Strimzi's login
    handler.
    """
    for part, key, read in (("id", "client_id", as_text), ("secret", "client_secret_file", Property.inline)):
        option = f"client{part.title()}"
        names = (f"{OAUTH}client.credentials.client.{part}", f"{OAUTH}client.{part}")
        if (found := settings.take(*names, JAAS + option, f"{_STRIMZI}client.{part}")) is None:
            if not settings.has_unsupported_option():
                settings.faults.append(url.fault(f"needs {option} in sasl.jaas.config, or {names[0]}"))
            continue
        if encodes:
            found = replace(found, value=quote_plus(found.value, errors="replace"))
        elif found.key.startswith(_STRIMZI) and re.search("[+%:]" if part == "id" else "[+%]", found.value):
            remedy = f"if the token endpoint refuses it, set {OAUTH}header.urlencode=true"
            settings.warn(found, f"is sent as it is, whereas newer Strimzi clients URL-encode it; {remedy}")
        settings.put(f"sasl.{key}", read(found), found)


def _parameters(settings: Translation, *, encodes: bool) -> None:
    parameters: list[tuple[str, Property]] = []
    if scope := settings.take(f"{OAUTH}scope", f"{JAAS}scope", f"{_STRIMZI}scope"):
        value = scope.value
        # Kafka and librdkafka put the scope into the HTTP form unchanged. So users URL-encode it themselves, and append
        # further parameters with `&`.
        if not (encodes or scope.key.startswith(_STRIMZI)) and unquote_plus(value).isprintable():
            value, *others = map(unquote_plus, value.split("&"))
            parameters += [(each if "=" in each else f"{each}=", scope) for each in others if each.partition("=")[0]]
        settings.put("sasl.scope", value or None, scope)
    for name, option in (("audience", "audience"), ("grant_type", "client.credentials.grant.type")):
        if found := settings.take(_STRIMZI + option):
            parameters.append((f"{name}={found.value}", found))
    if parameters:
        settings.put("sasl.token_parameters", [text for text, _ in parameters], parameters[0][1])


def _endpoint_trust_store(settings: Translation, *, has_tls: bool) -> None:
    def of_trust_store(name: str) -> tuple[str, str]:
        return f"{JAAS}ssl.truststore.{name}", f"{_STRIMZI}ssl.truststore.{name}"

    settings.drop_if_system_ca("https.ca.location")
    settings.copy_trust_store(
        "sasl.token_endpoint_",
        (*of_trust_store("location"), "https.ca.location"),
        (*of_trust_store("certificates"), "https.ca.pem"),
        of_trust_store("password"),
        has_tls=has_tls,
    )
    name = f"{_STRIMZI}ssl.endpoint.identification.algorithm"
    if (check := settings.remaining.get(name)) and not settings.take(name):
        settings.put("sasl.token_endpoint_verify_hostname", False, check)


def _timeouts(settings: Translation) -> None:
    for step in ("connect", "read"):
        for name, unit_ms in ((f"sasl.login.{step}.timeout.ms", 1), (f"{_STRIMZI}{step}.timeout.seconds", 1000)):
            if found := _take_number(settings, name):
                # In Java, 0 means that there is no timeout.
                settings.put(f"sasl.token_{step}_timeout_ms", min(found[0] * unit_ms or HOUR_MS, HOUR_MS), found[1])
                break
    pause = _take_number(settings, "sasl.login.retry.backoff.ms", f"{_STRIMZI}http.retry.pause.millis")
    if pause:
        settings.put("sasl.token_retry_backoff_ms", max(pause[0], 1), pause[1])
    if limit := _take_number(settings, "sasl.login.retry.backoff.max.ms"):
        settings.put("sasl.token_retry_backoff_max_ms", *limit)
    elif pause and (retries := _take_number(settings, f"{_STRIMZI}http.retries")):
        # Strimzi limits the number of attempts, and Kafka limits their time. Retry at least as long as either would.
        limit_ms = max(retries[0] * pause[0], Sasl().token_retry_backoff_max_ms)
        settings.put("sasl.token_retry_backoff_max_ms", min(limit_ms, HOUR_MS), retries[1])


def _take_number(settings: Translation, *names: str) -> tuple[int, Property] | None:
    """Read a whole number from a client property, and return the pair (number, property). `names` lists the alternative
    names of this property. Return None if the property is not set, or if its value is not a whole number.

    If several of the names are set, the first is used.

    All properties in `names` are removed from `settings.remaining`.

    An invalid value causes only a warning, because the login can work without it. The result is at most `HOUR_MS`.
    """
    written = next((settings.remaining[name] for name in names if name in settings.remaining), None)
    try:
        found = settings.take(*names)
    except ConfigError:
        found = written  # A config provider's variable in the property has no value.
    if found is None:
        return None
    if not re.fullmatch(r"\+?[0-9]{1,19}", found.value):
        settings.warn(found, "is ignored; it must be a whole number, without a unit")
        return None
    return min(int(found.value), HOUR_MS), found
