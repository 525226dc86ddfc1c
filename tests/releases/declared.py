"""Prints what a version declares, one fact a line: commands, flags, configuration keys and Python signatures.

A script, because it runs with the `tidegate` of any release.
"""

import inspect
import json
import pkgutil
import sys

import click
from click.testing import CliRunner

import tidegate
from tidegate.cli.group import tidegate as commands

PUBLIC = (
    *(f"tidegate:{name}" for name in getattr(tidegate, "__all__", ())),
    "tidegate.config.faults:ConfigError",
    "tidegate.sidecar.survey:CaughtUp",
    "tidegate.testing:lagging_kafka",
    "tidegate.testing:sidecar_for",
    "tidegate.testing.embedded_kafka:EmbeddedKafka",
)


def of_command(name, command):
    yield f"command {name}"
    arguments = [each for each in command.params if isinstance(each, click.Argument)]
    for each in command.params:
        spellings = [f"argument {arguments.index(each)}"] if each in arguments else each.opts + each.secondary_opts
        for spelling in spellings:
            has_value = each not in arguments and not each.is_flag
            yield f"command {name} takes {spelling}{' VALUE' * has_value}"
            yield from (f"command {name} takes {spelling} {word}" for word in getattr(each.type, "choices", ()))
        if each.required:
            yield f"command {name} requires {spellings[0]}"
    if isinstance(command, click.Group):
        context = click.Context(command)
        for below in command.list_commands(context):
            yield from of_command(f"{name} {below}", command.get_command(context, below))


def of_key(path, schema):
    """Yields each key with its words, its bounds and its default."""
    for name, below in schema.get("properties", {}).items():
        yield from of_key(f"{path}.{name}", below)
    alternatives = schema.get("anyOf", ())
    # The schemas also offer one entry in the place of each list, which only lists of text accept.
    for alternative in [each for each in alternatives if "items" in each] or alternatives:
        yield from of_key(path, alternative)
    if "items" in schema:
        yield from of_key(f"{path}.*", schema["items"])
    values = [*schema.get("enum", ()), *(schema[key] for key in ("minimum", "maximum", "default") if key in schema)]
    yield from (f"key {path} {json.dumps(value)}" for value in values)


def of_object(name, value):
    yield f"python {name}"
    if inspect.iscoroutinefunction(value):
        yield f"python {name} is awaited"
    if inspect.isclass(value):
        for member in vars(value):
            if not member.startswith("_") or member in ("__enter__", "__exit__"):
                yield from of_object(f"{name}.{member}", getattr(value, member))
    if callable(value):
        for index, each in enumerate(inspect.signature(value).parameters.values()):
            if each.name == "self":
                continue
            if each.kind is not each.POSITIONAL_ONLY:
                yield f"python {name} takes {each.name}"
            if each.kind is not each.KEYWORD_ONLY:
                yield f"python {name} takes {each.name} at {index}"
            if each.default is each.empty and each.kind not in (each.VAR_POSITIONAL, each.VAR_KEYWORD):
                yield f"python {name} requires {each.name}"


def facts():
    yield from of_command("tidegate", commands)
    for kind in ("sidecar", "backend"):
        yield from of_key(kind, json.loads(CliRunner().invoke(commands, ["schema", kind]).stdout))
    # The first release had no library.
    for name in PUBLIC if hasattr(tidegate, "__all__") else ():
        yield from of_object(name, pkgutil.resolve_name(name))


if __name__ == "__main__":
    sys.stdout.writelines(f"{fact}\n" for fact in facts())
