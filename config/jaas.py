"""Parses `sasl.jaas.config` and JAAS files. Their quotes, escapes and comments are those of StreamTokenizer."""

from __future__ import annotations

import re
from contextlib import suppress
from typing import Final, NamedTuple

# No possessive quantifiers on groups: Python 3.11.2, which Debian 12 has, matches them wrongly.
_QUOTED: Final = r""""(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'"""
_WORD: Final = r"[\w.$*\xa0-\U0010ffff-]++"
_GAP: Final = r"(?>(?:[\0- ]|/\*(?s:.*?)\*/|//.*)*)"
_SKIPPED: Final = re.compile(_GAP)
_NAME: Final = re.compile(f"{_WORD}|{_QUOTED}")
_FLAG: Final = re.compile(r"(?i:required|requisite|sufficient|optional)\b")
_ESCAPE: Final = re.compile(r"\\(?:([0-3][0-7]{2}|[0-7]{1,2})|(.))")
_CONTROLS: Final = dict(zip("abfnrtv", "\a\b\f\n\r\t\v", strict=True))


class Option(NamedTuple):
    """The value of a login module's option, and its line."""

    value: str
    line: int


class LoginModule(NamedTuple):
    """A login module, by the name of its class without the package."""

    name: str
    line: int
    options: dict[str, Option]


class JaasError(ValueError):
    """The syntax is invalid. The message is for users, and has no part of the text."""

    def __init__(self, reason: str, line: int) -> None:
        super().__init__(reason)
        self.line = line


def parse_jaas(text: str) -> LoginModule:
    """Return the one module in `sasl.jaas.config`; raises `JaasError`."""
    tokens = _Tokens(text)
    with suppress(JaasError):
        module = _module(tokens)
        if tokens.is_at_end:
            return module
    raise JaasError(
        'must be one `MODULE required NAME="VALUE" ...;`, with straight quotes and the semicolon; '
        "a line that is continued ends with `\\`, without a blank after it",
        tokens.line,
    )


def parse_jaas_file(text: str) -> dict[str, list[LoginModule]]:
    """Return the modules of each entry, such as `KafkaClient { ... };`; raises `JaasError`."""
    tokens = _Tokens(re.sub(r"\r\n?", "\n", text))
    entries: dict[str, list[LoginModule]] = {}
    while not tokens.is_at_end:
        name = tokens.take(_NAME, "the name of an entry, such as KafkaClient")
        if name in entries:
            raise JaasError("has a second entry of the same name; keep one", tokens.line)
        tokens.expect("{", "`{`, as in `KafkaClient { MODULE required ...; };`")
        entries[name] = []
        while not tokens.skip("}"):
            entries[name].append(_module(tokens))
        tokens.skip(";")
    return entries


def _module(tokens: _Tokens) -> LoginModule:
    line = tokens.line
    class_name = tokens.take(_NAME, "a login module, or `};`")
    tokens.take(_FLAG, "`required` after a login module; only a module's last option ends with `;`")
    options = {}
    while not tokens.skip(";"):
        name = tokens.take(_NAME, 'NAME="VALUE", or `;` after the last option')
        option_line = tokens.line
        tokens.expect("=", 'NAME="VALUE"')
        options[name] = Option(tokens.take(_NAME, "a value in straight quotes"), option_line)
    return LoginModule(class_name.rpartition(".")[2], line, options)


class _Tokens:
    """A position in a text, always after blanks and comments."""

    def __init__(self, text: str) -> None:
        self.line = 1
        self._text = text
        self._at = 0
        self._advance(0)

    @property
    def is_at_end(self) -> bool:
        return self._at == len(self._text)

    def take(self, pattern: re.Pattern[str], expected: str) -> str:
        if (token := pattern.match(self._text, self._at)) is None:
            raise self._error(expected)
        self._advance(token.end())
        return _unquoted(token[0])

    def skip(self, sign: str) -> bool:
        if is_next := self._text.startswith(sign, self._at):
            self._advance(self._at + 1)
        return is_next

    def expect(self, sign: str, expected: str) -> None:
        if not self.skip(sign):
            raise self._error(expected)

    def _advance(self, to: int) -> None:
        gap = _SKIPPED.match(self._text, to)
        assert gap is not None, "a gap may be empty"
        self.line += self._text.count("\n", self._at, gap.end())
        self._at = gap.end()

    def _error(self, expected: str) -> JaasError:
        hint = "; a comment begins with `//`" if self._text.startswith("#", self._at) else ""
        return JaasError(f"expected {expected}{hint}", self.line)


def _unquoted(token: str) -> str:
    if token[0] not in "\"'":
        return token
    return _ESCAPE.sub(lambda it: chr(int(it[1], 8)) if it[1] else _CONTROLS.get(it[2], it[2]), token[1:-1])
