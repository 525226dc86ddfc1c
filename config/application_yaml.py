"""Flattens the `application.yaml` of Spring Boot or Quarkus into properties, as these frameworks do."""

from __future__ import annotations

from collections.abc import Iterator

import yaml

from tidegate.config.document import DEPTH_MAX, NODES_MAX
from tidegate.config.faults import ConfigError, Fault
from tidegate.config.properties import Property
from tidegate.config.syntax import explain


def read_application_yaml(text: str, name: str) -> list[dict[str, Property]]:
    """Return the properties of each document; a list of scalars becomes one text with commas.

    Raises:
        ConfigError: the syntax is invalid, or aliases make the file too large.
    """
    nodes = 0
    too_large = ConfigError([Fault(name=name, reason=f"must have at most {NODES_MAX} values in {DEPTH_MAX} levels")])

    def flatten(path: tuple[str, ...], node: yaml.Node, depth: int) -> Iterator[Property]:
        nonlocal nodes
        nodes += 1
        if nodes > NODES_MAX or depth > DEPTH_MAX:
            raise too_large
        if isinstance(node, yaml.MappingNode):
            for key, value in node.value:
                if isinstance(key, yaml.ScalarNode):
                    yield from flatten(path if key.value in ("<<", "~") else (*path, key.value), value, depth + 1)
        else:
            entries = node.value if isinstance(node, yaml.SequenceNode) else [node]
            nodes += len(entries) - 1
            value = ",".join(entry.value for entry in entries if isinstance(entry, yaml.ScalarNode))
            yield Property(source=name, line=node.start_mark.line + 1, key=".".join(path), value=value.strip())

    try:
        documents = yaml.compose_all(text, Loader=yaml.SafeLoader)
        return [{each.key: each for each in flatten((), document, 0)} for document in documents]
    except yaml.MarkedYAMLError as error:
        line, reason = explain(error, text)
        fault = Fault(name=name, line=line, reason=f"not YAML: {reason}")
    except (yaml.YAMLError, ValueError, OverflowError, RecursionError):
        fault = Fault(name=name, reason="not YAML: it has a character that is not allowed, or nests too deeply")
    # Raised outside the handlers: PyYAML's errors quote the line.
    raise ConfigError([fault])
