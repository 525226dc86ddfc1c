"""Translates the properties of OAUTHBEARER, as Kafka's client, librdkafka and Strimzi's login handler name them."""

from __future__ import annotations

import os
import re
from dataclasses import replace
from typing import Final
from urllib.parse import quote_plus, unquote, unquote_plus

from tidegate.config.client_options import OTHER_TOKENS
from tidegate.config.faults import ConfigError
from tidegate.config.properties import Property
from tidegate.config.sidecar import HOUR_MS, Sasl
from tidegate.config.translation import JAAS, Translation, as_text

OAUTH: Final = "sasl.oauthbearer."
_STRIMZI: Final = f"{JAAS}oauth."
_RETRIEVERS: Final = ("DefaultJwtRetriever", "ClientCredentialsJwtRetriever", "FileJwtRetriever")
_STRIMZI_VARIABLE: Final = re.compile(
    r"""OAUTH_(
        CLIENT_(ID|SECRET|CREDENTIALS_GRANT_TYPE) | TOKEN_ENDPOINT_URI | SCOPE | AUDIENCE | ACCESS_TOKEN(_LOCATION)?
        | SSL_(TRUSTSTORE_(LOCATION|CERTIFICATES|PASSWORD)|ENDPOINT_IDENTIFICATION_ALGORITHM)
        | (CONNECT|READ)_TIMEOUT_SECONDS | HTTP_(RETRIES|RETRY_PAUSE_MILLIS)
    )""",
    re.VERBOSE,
)
_ALTERNATIVES: Final = (
    r"access\.token(?!\.is)|token\.endpoint",
    r"config (oauth\.)?ssl\.truststore\.(location|certificates)|https\.ca",
)
"""Options that exclude each other; one in the file comes before another in the environment."""
_LOOPBACK: Final = re.compile(r"(localhost|127(\.\d+){3}|\[::1\])([:/]|$)")


def add_strimzi_variables(settings: Translation) -> None:
    """Strimzi's handler takes each option from the environment too, and prefers that."""
    in_file = " ".join(settings.remaining)
    for variable in filter(_STRIMZI_VARIABLE.fullmatch, os.environ):
        name, value = JAAS + variable.lower().replace("_", "."), os.environ[variable]
        if (written := settings.remaining.get(name)) is None:
            if not any(re.search(group, name) and re.search(group, in_file) for group in _ALTERNATIVES):
                settings.remaining[name] = Property(source=variable, line=None, key=name, value=value, is_optional=True)
        elif written.value != value:
            settings.warn(written, f"is used, whereas Strimzi's client prefers ${variable}; remove one of them")


def translate_oauth(settings: Translation, mechanism: Property) -> None:
    """Take the extensions, and the properties that say where tokens come from."""
    is_librdkafka = settings.choice(f"{OAUTH}method", ("oidc",), OTHER_TOKENS) is not None
    settings.choice(f"{OAUTH}grant.type", ("client_credentials",), OTHER_TOKENS)
    settings.choice(f"{OAUTH}jwt.retriever.class", _RETRIEVERS, OTHER_TOKENS)
    settings.copy("sasl.extensions", f"{OAUTH}extensions")
    for prefix in (f"{JAAS}extension_", f"{_STRIMZI}sasl.extension."):
        if extensions := [settings.remaining.pop(name) for name in settings.starting_with(prefix)]:
            pairs = [f"{each.key.removeprefix(prefix)}={each.value}" for each in extensions]
            settings.put("sasl.extensions", pairs, extensions[0])
    if settings.copy_file("sasl.token_file", (f"{_STRIMZI}access.token.location",), (f"{_STRIMZI}access.token",)):
        # As in Strimzi's handler, a token comes before all ways to get one.
        settings.take(*settings.starting_with(_STRIMZI))
    elif url := settings.take(f"{OAUTH}token.endpoint.url", f"{_STRIMZI}token.endpoint.uri"):
        if url.value.startswith("file:"):
            settings.put("sasl.token_file", unquote(url.value.removeprefix("file:").removeprefix("//")), url)
            # Kafka's client ignores them then.
            settings.take(f"{JAAS}clientId", f"{JAAS}clientSecret", f"{JAAS}scope", f"{OAUTH}scope")
        else:
            _endpoint(settings, url, is_librdkafka=is_librdkafka)
    elif not settings.has_unfollowed():
        settings.faults.append(mechanism.fault(f"needs {OAUTH}token.endpoint.url; {OTHER_TOKENS}"))


def _endpoint(settings: Translation, url: Property, *, is_librdkafka: bool) -> None:
    address = url.value
    if is_librdkafka and "://" not in address:
        # That is curl's default, and Google's instructions rely on it.
        address = f"http://{address}"
        if not _LOOPBACK.match(url.value):
            settings.warn(url, "has no scheme, so the secret is sent without TLS; begin it with https:// or http://")
    settings.put("sasl.token_endpoint", address, url)
    encodes = settings.choice(f"{OAUTH}header.urlencode", ("true", "false"), "the default is false") == "true"
    _client(settings, url, encodes=encodes)
    _parameters(settings, encodes=encodes)
    _trust(settings)
    _timeouts(settings)
    if (accept := settings.take(f"{_STRIMZI}include.accept.header")) and accept.value.lower() != "true":
        settings.warn(
            accept, "is ignored, and the issuer is asked for JSON; if it refuses that, use sasl.token_command"
        )


def _client(settings: Translation, url: Property, *, encodes: bool) -> None:
    """Each setting has a name in Kafka 4.1, in librdkafka, in earlier Kafka, and in Strimzi's login handler."""
    for part, key, read in (("id", "client_id", as_text), ("secret", "client_secret_file", Property.inline)):
        option = f"client{part.title()}"
        names = (f"{OAUTH}client.credentials.client.{part}", f"{OAUTH}client.{part}")
        if (found := settings.take(*names, JAAS + option, f"{_STRIMZI}client.{part}")) is None:
            if not settings.has_unfollowed():
                settings.faults.append(url.fault(f"needs {option} in sasl.jaas.config, or {names[0]}"))
            continue
        if encodes:
            found = replace(found, value=quote_plus(found.value, errors="replace"))
        elif found.key.startswith(_STRIMZI) and re.search("[+%:]" if part == "id" else "[+%]", found.value):
            remedy = f"if the issuer refuses it, set {OAUTH}header.urlencode=true"
            settings.warn(found, f"is sent as it is, whereas newer Strimzi clients URL-encode it; {remedy}")
        settings.put(f"sasl.{key}", read(found), found)


def _parameters(settings: Translation, *, encodes: bool) -> None:
    parameters: list[tuple[str, Property]] = []
    if scope := settings.take(f"{OAUTH}scope", f"{JAAS}scope", f"{_STRIMZI}scope"):
        value = scope.value
        # Kafka and librdkafka put it into the form as it is. People encode it themselves, and add parameters with `&`.
        if not (encodes or scope.key.startswith(_STRIMZI)) and unquote_plus(value).isprintable():
            value, *others = map(unquote_plus, value.split("&"))
            parameters += [(each if "=" in each else f"{each}=", scope) for each in others if each.partition("=")[0]]
        settings.put("sasl.scope", value or None, scope)
    for name, option in (("audience", "audience"), ("grant_type", "client.credentials.grant.type")):
        if found := settings.take(_STRIMZI + option):
            parameters.append((f"{name}={found.value}", found))
    if parameters:
        settings.put("sasl.token_parameters", [text for text, _ in parameters], parameters[0][1])


def _trust(settings: Translation) -> None:
    def of_trust_store(name: str) -> tuple[str, str]:
        return f"{JAAS}ssl.truststore.{name}", f"{_STRIMZI}ssl.truststore.{name}"

    settings.drop_probe("https.ca.location")
    settings.copy_file(
        "sasl.token_endpoint_ca_file",
        (*of_trust_store("location"), "https.ca.location"),
        (*of_trust_store("certificates"), "https.ca.pem"),
    )
    settings.copy("sasl.token_endpoint_ca_password_file", *of_trust_store("password"), read=Property.inline)
    name = f"{_STRIMZI}ssl.endpoint.identification.algorithm"
    if (check := settings.remaining.get(name)) and not settings.take(name):
        settings.put("sasl.token_endpoint_verify_hostname", False, check)


def _timeouts(settings: Translation) -> None:
    for step in ("connect", "read"):
        for name, unit_ms in ((f"sasl.login.{step}.timeout.ms", 1), (f"{_STRIMZI}{step}.timeout.seconds", 1000)):
            if found := _number(settings, name):
                # To Java, a timeout of 0 is none.
                settings.put(f"sasl.token_{step}_timeout_ms", min(found[0] * unit_ms or HOUR_MS, HOUR_MS), found[1])
                break
    pause = _number(settings, "sasl.login.retry.backoff.ms", f"{_STRIMZI}http.retry.pause.millis")
    if pause:
        settings.put("sasl.token_retry_backoff_ms", max(pause[0], 1), pause[1])
    if limit := _number(settings, "sasl.login.retry.backoff.max.ms"):
        settings.put("sasl.token_retry_backoff_max_ms", *limit)
    elif pause and (retries := _number(settings, f"{_STRIMZI}http.retries")):
        # Strimzi counts attempts and Kafka limits their time: be at least as patient as either.
        limit_ms = max(retries[0] * pause[0], Sasl().token_retry_backoff_max_ms)
        settings.put("sasl.token_retry_backoff_max_ms", min(limit_ms, HOUR_MS), retries[1])


def _number(settings: Translation, *names: str) -> tuple[int, Property] | None:
    """A value that is no number does not keep a login from working."""
    written = next((settings.remaining[name] for name in names if name in settings.remaining), None)
    try:
        found = settings.take(*names)
    except ConfigError:
        found = written  # Its variable has no value.
    if found is None:
        return None
    if not re.fullmatch(r"\+?[0-9]{1,19}", found.value):
        settings.warn(found, "is ignored; it must be a whole number, without a unit")
        return None
    return min(int(found.value), HOUR_MS), found
