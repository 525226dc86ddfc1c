"""Parses a librdkafka properties file in the way that `kcat -F` does.

The model is `read_conf_file` in kcat.c. This module knows nothing of Java's format.

kcat drops a backslash before `:` and `=`, because Java's tools write a backslash there. Other programs pass the file's
values to librdkafka unchanged. So this module drops the backslash only where the file shows that the backslash is an
escape.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final, NamedTuple

from tidegate.config.faults import ConfigError, Fault

_BLANKS: Final = " \t\f\r\n"
_ESCAPE: Final = re.compile(r"(?<!\\)\\++(?=[:=])")
SERVERS: Final = ("bootstrap.servers", "metadata.broker.list")
_ALIASES: Final = (
    SERVERS,
    ("sasl.mechanism", "sasl.mechanisms"),
    ("sasl.oauthbearer.client.id", "sasl.oauthbearer.client.credentials.client.id"),
    ("sasl.oauthbearer.client.secret", "sasl.oauthbearer.client.credentials.client.secret"),
)
"""Pairs of names that librdkafka treats as one setting. If a file has both names, the later line wins."""
_TOKEN_ENDPOINT: Final = "sasl.oauthbearer.token.endpoint.url"  # noqa: S105 - the name of a setting
_PATH_OF_SERVER: Final = re.compile(r"(://[^/,]*)/[^,]*")
_MISSING_HOST: Final = re.compile(r"(^|, *|://)(?=:\d+ *(?:,|$))")


class Line(NamedTuple):
    """The value of a setting, and the number of its line, counted from 1."""

    number: int
    value: str


def read_lines(lines: Sequence[str], name: str) -> dict[str, Line]:
    """Parse the lines of a properties file, and return a dict of its settings. `name` is the file's name, for error
    messages.

    Raises:
        ConfigError: a line has no `=`.
    """
    settings: dict[str, Line] = {}
    for number, line in enumerate(lines, 1):
        key, equals, value = line.strip(_BLANKS).partition("=")
        if not key or key.startswith("#"):
            continue
        if not equals:
            raise ConfigError([Fault(name=name, line=number, reason="must be NAME=VALUE, on one line")])
        settings[key.strip()] = Line(number, value.strip(_BLANKS))
    for aliases in _ALIASES:
        present = sorted((key for key in aliases if key in settings and settings[key].value), key=settings.__getitem__)
        for overridden in present[:-1]:
            del settings[overridden]
    has_escapes = any("\\:" in settings[key].value for key in SERVERS if key in settings)
    for key, (number, value) in settings.items():
        plain = without_escapes(value) if has_escapes or key == _TOKEN_ENDPOINT else value
        settings[key] = Line(number, _normalized_servers(plain) if key in SERVERS else plain)
    return settings


def readings(line: str) -> tuple[str, str]:
    """Return two versions of the value in a `name=value` line. The first is the value as written, and the second is the
    value after kcat has removed backslash escapes.
    """
    value = line.partition("=")[2].strip(_BLANKS)
    return value, without_escapes(value)


def without_escapes(text: str) -> str:
    """Return the text without the backslashes that precede `:` or `=`.

    kcat repeats its replacement until no such backslash is left, so several backslashes in a row are all removed.
    """
    return _ESCAPE.sub("", text)


def backslash_advice(secret: str, noun: str) -> str:
    """Check whether `secret` contains a backslash that kcat would remove. If so, return a hint about the backslash, to
    be appended to the message of a failed login. Otherwise return an empty string.
    """
    if not _ESCAPE.search(secret):
        return ""
    return f"; the {noun} was sent with its backslash, which kcat would drop; if that is an escape, remove it"


def _normalized_servers(servers: str) -> str:
    """Rewrite a `bootstrap.servers` value in the way that librdkafka interprets it, and return the new value. For
    example, `SSL://host:9093/path` becomes `SSL://host:9093`, and `:9092` becomes `localhost:9092`.
    """
    return _MISSING_HOST.sub(r"\1localhost", _PATH_OF_SERVER.sub(r"\1", servers))
