"""Loads a validated configuration from YAML or command line arguments, or reports all faults at once.

`document` parses the YAML, and the models in `sidecar` and `backend` validate it. Files with secrets are not opened.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, TypeVar

from pydantic import BaseModel

from tidegate.config import retired
from tidegate.config.document import Document, Plain, read_document
from tidegate.config.faults import ConfigError, Fault, KeyPath
from tidegate.config.files import read_text
from tidegate.config.sidecar import ClusterSecurity, Section, SidecarConfig
from tidegate.config.validation import validate

if TYPE_CHECKING:
    # A sidecar does without it, and starts sooner.
    from tidegate.config.backend import BackendConfig

log = logging.getLogger("tidegate.config")

Model = TypeVar("Model", bound=BaseModel)

_OPTIONS: Final[Mapping[KeyPath, str]] = {
    ("cluster", "bootstrap_servers"): "--bootstrap",
    ("listeners", 0, "bind"): "--listen",
    ("listeners", 0, "advertised_host"): "--listen",
    ("listeners", 0, "node_ports"): "--node-ports",
    ("admin", "bind"): "--admin",
    ("consistency", "level"): "--level",
    ("consistency", "write_barrier"): "--write-barrier",
}


class _CommandCluster(Section):
    security: ClusterSecurity = ClusterSecurity()


class _CommandConfig(Section):
    """The structure of `--command-config` files."""

    cluster: _CommandCluster = _CommandCluster()


def load_sidecar(path: str | Path) -> SidecarConfig:
    """Load the configuration of a sidecar from a file.

    Raises:
        ConfigError: with all faults of the file, sorted by line.
    """
    return parse_sidecar(read_text(path), str(path))


def parse_sidecar(text: str, name: str, environment: Mapping[str, str] | None = None) -> SidecarConfig:
    """Parse the configuration of a sidecar.

    Args:
        text: YAML.
        name: the name to use in faults, normally the file's.
        environment: the variables for `${NAME}`; by default those of the process.

    Raises:
        ConfigError: with all faults of the text, sorted by line.
    """
    return _parse(SidecarConfig, read_document(text, name, os.environ if environment is None else environment))


def load_backend(path: str | Path) -> BackendConfig:
    """Load the configuration of a backend from a file; as `load_sidecar`."""
    return parse_backend(read_text(path), str(path))


def parse_backend(text: str, name: str, environment: Mapping[str, str] | None = None) -> BackendConfig:
    """Parse the configuration of a backend; as `parse_sidecar`."""
    from tidegate.config.backend import BackendConfig

    return _parse(BackendConfig, read_document(text, name, os.environ if environment is None else environment))


def load_any(path: str | Path) -> SidecarConfig | BackendConfig:
    """Load either kind of configuration: the one that has more of the file's top-level keys, otherwise a sidecar's.

    Raises as `load_sidecar`.
    """
    from tidegate.config.backend import BackendConfig

    document = read_document(read_text(path), str(path), os.environ)
    if _fits_better(BackendConfig, SidecarConfig, document):
        return _parse(BackendConfig, document)
    return _parse(SidecarConfig, document)


def load_security(path: str | Path | None) -> ClusterSecurity:
    """Load the section `cluster.security` from a `--command-config` file; None: its defaults.

    The file may have it at its usual path (`cluster: {security: ...}`), below `security`, or at the top level. It may
    also be the whole configuration of a sidecar.

    Raises:
        ConfigError: with all faults of the file, sorted by line.
    """
    if path is None:
        return ClusterSecurity()
    document = read_document(read_text(path), str(path), os.environ)
    tree: Plain = document.value
    if isinstance(tree, dict) and isinstance(cluster := tree.get("cluster"), dict) and "bootstrap_servers" in cluster:
        return _parse(SidecarConfig, document).cluster.security
    around: KeyPath = ("cluster", "security")
    if isinstance(tree, dict) and "cluster" in tree:
        around = ()
    elif isinstance(tree, dict) and "security" in tree:
        around = ("cluster",)
    for key in reversed(around):
        tree = {str(key): tree}
    return _from_document(_CommandConfig, document, tree, depth=len(around)).cluster.security


def from_arguments(
    *,
    bootstrap: str,
    listen: str | None = None,
    node_ports: str | None = None,
    admin: str | None = None,
    command_config: str | Path | None = None,
    level: str | None = None,
    write_barrier: str | None = None,
) -> SidecarConfig:
    """Return the configuration for the options of `tidegate run --bootstrap ...`; None selects the default.

    Args:
        bootstrap: `HOST:PORT`, or several with commas.
        listen: `HOST:PORT` of the bootstrap port.
        node_ports: `FIRST-LAST`.
        admin: `HOST:PORT`.
        command_config: a file as `load_security` reads it.
        level: `consistency.level`.
        write_barrier: `consistency.write_barrier`.

    Raises:
        ConfigError: with all faults; those of arguments have the name of their option, such as `--listen`.
    """
    listener: dict[str, Plain] = {}
    if listen is not None:
        listener["bind"] = listen
    if node_ports is not None:
        listener["node_ports"] = node_ports
    cluster: dict[str, Any] = {"bootstrap_servers": bootstrap}
    faults: list[Fault] = []
    try:
        cluster["security"] = load_security(command_config)
    except ConfigError as error:
        faults = error.faults
    tree: dict[str, Any] = {"cluster": cluster, "listeners": [listener]}
    if admin is not None:
        tree["admin"] = {"bind": admin}
    consistency = {"level": level, "write_barrier": write_barrier}
    tree["consistency"] = {key: value for key, value in consistency.items() if value is not None}
    warnings, _ = retired.upgrade(tree, retired.SIDECAR)
    config, violations = validate(SidecarConfig, tree)
    faults = [*(_option_fault(at, reason) for at, reason in violations), *faults]
    if faults or config is None:
        raise ConfigError(faults)
    for at, reason in warnings:
        log.warning("%s", _option_fault(at, reason))
    return config


def _option_fault(path: KeyPath, reason: str) -> Fault:
    name = next((option for at, option in _OPTIONS.items() if path[: len(at)] == at), "arguments")
    return Fault(name=name, reason=reason)


def _parse(model: type[Model], document: Document) -> Model:
    try:
        return _from_document(model, document, document.value)
    except ConfigError:
        from tidegate.config.backend import BackendConfig

        for other, command in ((SidecarConfig, "tidegate run"), (BackendConfig, "tidegate backend")):
            if _fits_better(other, model, document):
                reason = f"is a configuration for `{command} --config FILE`"
                raise ConfigError([document.fault((), reason)]) from None
        raise


def _fits_better(model: type[BaseModel], other: type[BaseModel], document: Document) -> bool:
    """Whether the document has more of the top-level keys of `model` than of `other`."""
    names = set(document.value) if isinstance(document.value, dict) else set()
    return len(names & model.model_fields.keys()) > len(names & other.model_fields.keys())


def _from_document(model: type[Model], document: Document, tree: Plain, depth: int = 0) -> Model:
    """Validate `tree`, which is the document's value below `depth` additional levels."""
    faults = list(document.faults)
    config = None
    warnings, refused = retired.upgrade(tree, retired.SIDECAR if model is SidecarConfig else retired.BACKEND)
    if () not in document.faulty:
        config, violations = validate(model, tree)
        places = ((at[depth:], reason) for at, reason in (*refused, *violations))
        faults += (document.invalid(at, reason) for at, reason in places if not document.is_faulty(at))
    if faults or config is None:
        raise ConfigError(faults)
    warnings += ((at, "is taken as text; an environment variable has braces: `${NAME}`") for at in document.unbraced)
    for at, reason in sorted(warnings, key=lambda warning: document.line(warning[0])):
        log.warning("%s", document.fault(at, reason))
    return config
