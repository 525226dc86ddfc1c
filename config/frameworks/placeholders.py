"""Replaces `${NAME:default}`, in the syntax of Spring or of SmallRye Config."""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import replace
from typing import Final

from tidegate.config.clients.properties import Property
from tidegate.config.faults import ConfigError, Fault
from tidegate.config.frameworks.application_yaml import CHARACTERS_MAX
from tidegate.config.redaction import shown_variable

_DOLLAR: Final = {True: re.compile(r"\\\$\{|\$\{"), False: re.compile(r"\\\$|\$\$|\$\{")}
_BRACE_OR_COLON: Final = re.compile(r"\$\{|[{}:]")
_OF_JAVA: Final = re.compile(r"random\.|user\.(home|dir|name)$|java\.(home|io\.tmpdir)$|os\.name$")
_REPLACEMENTS_MAX: Final = 100
_VALUE_LENGTH_MAX: Final = 1 << 20


class Placeholders:
    """Replaces the placeholders in the settings of one configuration, up to a limit for all settings together."""

    def __init__(self, look_up: Callable[[str], Property | None], *, is_spring: bool) -> None:
        self._look_up = look_up
        self._is_spring = is_spring
        self._characters = 0

    def resolved(self, setting: Property) -> Property:
        """Return a setting without placeholders, or with a doubt that says which cannot be replaced."""
        if setting.doubt:
            return setting
        try:
            return replace(setting, value=_Resolver(setting, self._counted, self._is_spring).expand(setting.value))
        except ConfigError as error:
            return replace(setting, doubt=error.faults[0])

    def _counted(self, name: str) -> Property | None:
        found = self._look_up(name)
        self._characters += len(found.value) if found else 0
        if found and self._characters > CHARACTERS_MAX:
            reason = f"placeholders must insert at most {CHARACTERS_MAX} characters in all"
            raise ConfigError([Fault(name=found.source, line=found.line, reason=reason)])
        return found


class _Resolver:
    def __init__(self, setting: Property, look_up: Callable[[str], Property | None], is_spring: bool) -> None:
        self._setting = setting
        self._look_up = look_up
        self._is_spring = is_spring
        self._replacements = 0

    def expand(self, text: str) -> str:
        result, start = "", 0
        while found := _DOLLAR[self._is_spring].search(text, start):
            result += text[start : found.start()]
            if found[0] == "${":
                name, default, start = self._parts(text, found.end())
                result += self._value(name, default)
            else:
                result, start = result + found[0][1:], found.end()
            if len(result) > _VALUE_LENGTH_MAX:
                raise self._error("has placeholders that refer to each other")
        return result + text[start:]

    def _parts(self, text: str, start: int) -> tuple[str, str | None, int]:
        """Return the name and the default of the placeholder that was opened before `start`, and its end."""
        depth, colon = 0, None
        for found in _BRACE_OR_COLON.finditer(text, start):
            if found[0] == "${" or (found[0] == "{" and self._is_spring):
                depth += 1
            elif found[0] == ":" and depth == 0 and colon is None:
                colon = found.start()
            elif found[0] == "}" and (depth := depth - 1) < 0:
                if colon is None:
                    return text[start : found.start()], None, found.end()
                return text[start:colon], text[colon + 1 : found.start()], found.end()
        raise self._error("has `${` without `}`")

    def _value(self, name: str, default: str | None) -> str:
        self._replacements += 1
        if self._replacements > _REPLACEMENTS_MAX:
            raise self._error("has placeholders that refer to each other")
        name = self.expand(name)
        if _OF_JAVA.match(name) or "\\" in name or (not self._is_spring and (default or "").startswith(":")):
            raise self._error("has a placeholder that only the running application can replace")
        if found := self._look_up(name):
            if found.doubt:
                raise ConfigError([found.doubt])
            return self.expand(found.value)
        if default is None:
            shown = shown_variable(name, self._setting.key)
            raise self._error(f"neither the environment nor the file has a value for ${{{shown}}}")
        return self.expand(default)

    def _error(self, reason: str) -> ConfigError:
        return ConfigError([self._setting.fault(reason)])
