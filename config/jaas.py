"""Parses `sasl.jaas.config` as Kafka's JaasConfig does, whose quotes and escapes are those of StreamTokenizer."""

from __future__ import annotations

import re
from typing import Final

# No possessive quantifiers on groups: Python 3.11.2, which Debian 12 has, matches them wrongly.
_QUOTED: Final = r""""(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'"""
_WORD: Final = r"[\w.$\xa0-\U0010ffff-]++"
_GAP: Final = r"(?>(?:[\0- ]|/\*(?s:.*?)\*/|//.*)*)"
_MODULE: Final = re.compile(rf"{_GAP}({_WORD}){_GAP}(?i:required|requisite|sufficient|optional)\b")
_OPTION: Final = re.compile(rf"{_GAP}({_WORD}|{_QUOTED}){_GAP}={_GAP}({_WORD}|{_QUOTED})")
_END: Final = re.compile(rf"{_GAP};{_GAP}")
_ESCAPE: Final = re.compile(r"\\(?:([0-3][0-7]{2}|[0-7]{1,2})|(.))")
_CONTROLS: Final = dict(zip("abfnrtv", "\a\b\f\n\r\t\v", strict=True))


def parse_jaas(text: str) -> tuple[str, dict[str, str]]:
    """Return the class of the login module, and its options.

    Raises:
        ValueError: with a message for users, which has no part of the text.
    """
    module = _MODULE.match(text)
    options: dict[str, str] = {}
    at = module.end() if module else 0
    while option := _OPTION.match(text, at):
        options[_unquoted(option[1])] = _unquoted(option[2])
        at = option.end()
    if module is None or not _END.fullmatch(text, at):
        raise ValueError(
            'must be one `MODULE required NAME="VALUE" ...;`, with straight quotes and the semicolon; '
            "a line that is continued ends with `\\`, without a blank after it"
        )
    return module[1], options


def _unquoted(token: str) -> str:
    if token[0] not in "\"'":
        return token
    return _ESCAPE.sub(lambda it: chr(int(it[1], 8)) if it[1] else _CONTROLS.get(it[2], it[2]), token[1:-1])
