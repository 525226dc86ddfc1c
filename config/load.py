"""Loads and validates a configuration from a YAML file or from command-line options. All errors are reported together,
in one `ConfigError`.

`document` parses the YAML, and the models in `sidecar` and `backend` validate it. A configuration can refer to other
files, but only `cluster.command_config` is opened here.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, TypeVar, cast

from pydantic import BaseModel

from tidegate.config.blanks import blank_faults
from tidegate.config.clients.system_properties import system_properties
from tidegate.config.faults import ConfigError, Fault, KeyPath
from tidegate.config.files import Source, file_error, read_text, read_unmarked, text_of
from tidegate.config.home import expand_home
from tidegate.config.keys import key_at
from tidegate.config.origin import Interface, Origin
from tidegate.config.rules import NEEDS_ADVERTISED_HOST, NEEDS_SIDECAR_IDENTITY
from tidegate.config.sidecar import AllowedHosts, Cluster, ClusterSecurity, Section, SidecarConfig
from tidegate.config.validation import validate
from tidegate.config.values import AddressMap

if TYPE_CHECKING:
    # Not imported at run time, so that a sidecar starts sooner.
    from tidegate.config.backend import BackendConfig
    from tidegate.config.clients.properties import Property
    from tidegate.config.document import Document, Plain

log = logging.getLogger("tidegate.config")

Model = TypeVar("Model", bound=BaseModel)

_PATHS_AS_TEXT: Final = (
    ("cluster", "security", "sasl", "kerberos_ticket_cache"),
    ("cluster", "security", "sasl", "token_command", 0),
)
"""The keys that have the type text but contain a path, so that `~/` is expanded in them.

The arguments of `token_command` are not expanded, because a program such as `ssh` might pass `~/` to another machine.
"""
_ADD_IDENTITY: Final = (
    "has a client certificate, so add `--identity sidecar`. The sidecar makes the TLS connections to the brokers, so "
    "they see this certificate for every client. The option is not the default, because every local process that "
    "connects to the sidecar then has the certificate's rights"
)
_WILDCARD_LISTEN: Final = (
    "is a wildcard address, which clients cannot be sent to. Give an address that they can connect to, such as "
    "127.0.0.1, or use --config with a file that sets the listener's `bind` and `advertised_host`"
)
_OVERRIDES_FILE: Final = (
    "would get the login from cluster.command_config, because TIDEGATE_PREFER_FILE_BROKERS has no effect. Use the Helm "
    "chart of this version, or remove both this key and the variable"
)
_OPTIONS: Final[Mapping[KeyPath, str]] = {
    ("cluster", "bootstrap_servers"): "--bootstrap",
    ("cluster", "address_map"): "--map-address",
    ("listeners", 0, "bind"): "--listen",
    ("listeners", 0, "advertised_host"): "--listen",
    ("listeners", 0, "node_ports"): "--node-ports",
    ("listeners", 0, "identity"): "--identity",
    ("admin", "bind"): "--admin",
    ("consistency", "level"): "--level",
    ("consistency", "write_barrier"): "--write-barrier",
}


class _CommandCluster(Section):
    allowed_hosts: AllowedHosts = ()
    address_map: AddressMap = ()
    security: ClusterSecurity = ClusterSecurity()


class _CommandConfig(Section):
    """The pydantic model for a YAML file of the option `--command-config` that leaves out the section `cluster`."""

    cluster: _CommandCluster = _CommandCluster()


class _ClusterWithoutBrokers(_CommandCluster):
    bootstrap_servers: tuple[str, ...] = ()
    """This key is never set. It is defined so that the message about an unknown key can suggest it."""


class _ConfigWithoutBrokers(Section):
    """The pydantic model for a YAML file of the option `--command-config` whose section `cluster` names no brokers."""

    cluster: _ClusterWithoutBrokers


class _ConfigWithBrokers(Section):
    """The pydantic model for a YAML file of the option `--command-config` that has only a section `cluster` with
    brokers.

    `SidecarConfig` would check the section against the default listener, which the command does not use.
    """

    cluster: Cluster


def load_sidecar(path: str | Path) -> SidecarConfig:
    """Load the configuration of a sidecar from a file.

    Raises:
        ConfigError: with all errors of the file, sorted by line.
    """
    text = read_text(path)
    try:
        return _parse_sidecar(_document(text, str(path)))
    except ConfigError:
        from tidegate.config.clients.file_kinds import are_properties, client_properties

        if not are_properties(text.encode()):
            raise
    # Refuse an application's file here, because the advice below would only lead to that refusal.
    client_properties(text.encode(), path)
    raise file_error(path, "has a client's properties: name it with --command-config, or in cluster.command_config")


def parse_sidecar(text: str, name: str, environment: Mapping[str, str] | None = None) -> SidecarConfig:
    """Parse the configuration of a sidecar.

    Args:
        text: YAML.
        name: the name to use in faults, normally the file's.
        environment: the variables for `${NAME}`; by default those of the process.

    Raises:
        ConfigError: with all faults of the text, sorted by line.
    """
    return _parse_sidecar(_document(text, name, environment))


def load_backend(path: str | Path) -> BackendConfig:
    """Load the configuration of Tidegate's metadata backend from a file. Raises `ConfigError` with all errors of the
    file.
    """
    return parse_backend(read_text(path), str(path))


def parse_backend(text: str, name: str, environment: Mapping[str, str] | None = None) -> BackendConfig:
    """Parse YAML text, and return the configuration of a backend (Tidegate's own Kafka cluster, for metadata only).
    Raises `ConfigError` if the configuration is invalid.

    The arguments are the same as those of `parse_sidecar`.
    """
    return _parse_backend(_document(text, name, environment))


def load_any(path: str | Path) -> SidecarConfig | BackendConfig | Cluster:
    """Load a configuration file of any kind, and return the validated configuration. There are three kinds: a sidecar's
    configuration, a backend's configuration, and a Kafka client's properties.

    A YAML file is a backend's configuration if more of its top-level keys belong to the backend than to the sidecar.
    For a client's properties, the result is the section `cluster`, whose `bootstrap_servers` is empty if the file has
    no servers. Raises the same errors as `load_sidecar`. It also refuses properties without servers if they set no
    security protocol, or if they have a misspelt `bootstrap.servers`.
    """
    from tidegate.config.backend import BackendConfig

    content = read_unmarked(path)
    if (properties := _properties(path, content)) is not None:
        keys = _from_properties(path, properties, is_check=True)
        cluster = Cluster.model_validate({"bootstrap_servers": "localhost", **keys})
        return cluster if "bootstrap_servers" in keys else cluster.model_copy(update={"bootstrap_servers": ()})
    document = _document(text_of(path, content), str(path))
    if _fits_better(BackendConfig, SidecarConfig, document):
        return _parse_backend(document)
    return _parse_sidecar(document)


def read_command_config(
    path: str | Path, *, interface: Interface = "options", needs_brokers: bool = False
) -> dict[str, Any]:
    """Read a `--command-config` file, and return its settings as keys of the configuration section `cluster`.

    The file has a Kafka client's properties, the whole configuration of a sidecar, or YAML with only the security
    settings. These settings can be at their usual path (`cluster: {security: ...}`), below `security`, or at the top
    level.

    Args:
        interface: how the user has passed the file's name.
        needs_brokers: the user has given no other brokers, so a file without brokers is an error.

    Raises:
        ConfigError: with all errors of the file, sorted by line.
    """
    content = read_unmarked(path)
    setting = "the argument bootstrap" if interface == "python" else "--bootstrap"
    if (properties := _properties(path, content)) is not None:
        keys = _from_properties(path, properties, interface)
    else:
        document = _document(text_of(path, content), str(path))
        cluster, key_prefix = _command_cluster(document)
        keys = {key: value for key, value in cluster if key in _CommandCluster.model_fields}
        if isinstance(cluster, Cluster):
            keys["bootstrap_servers"] = cluster.bootstrap_servers
        elif needs_brokers and document.value:
            # An empty file gets the advice for properties below, because the added line decides the file's format.
            remedy = f"{_how_to_add_brokers(_sections_around(document.value))}, or name the brokers ({setting})"
            raise ConfigError([Fault(name=str(path), reason=f"has no brokers; {remedy}")])
        origin = Origin(interface=interface, is_command_config=True, key_prefix=key_prefix)
        # A sidecar's whole configuration can have its own `command_config`. The origin then already refers to that
        # file.
        if not keys["security"].origin.is_command_config:
            keys["security"] = keys["security"].with_origin(origin)
    if needs_brokers and "bootstrap_servers" not in keys:
        from tidegate.config.clients.client_settings import no_brokers

        raise ConfigError([no_brokers(properties or {}, str(path), setting)])
    return {**keys, "command_config": Path(path)}


def _properties(path: str | Path, content: bytes) -> Mapping[str, Property] | None:
    """Parse a Kafka client's properties file. Return None if the file seems to be Tidegate's own YAML instead.

    Raises:
        ConfigError: the file is invalid, or looks like an application's configuration.
    """
    # Imported here and below, so that a sidecar without a properties file starts sooner.
    from tidegate.config.clients.file_kinds import are_properties, client_properties

    return client_properties(content, path) if are_properties(content, Path(path).name) else None


def _from_properties(
    path: str | Path, properties: Mapping[str, Property], interface: Interface = "config", *, is_check: bool = False
) -> dict[str, Any]:
    """Translate the properties of the file `path` into keys of the configuration section `cluster`, and return these
    keys as a dict.

    Args:
        is_check: the user has asked to check the file. Then warn of every unused security protocol in the file, even
            if there is a good reason why it is unused. Refuse a file that sets neither brokers nor a protocol, or
            whose brokers are under a misspelt key.

    Raises:
        ConfigError: some properties are invalid or not supported.
    """
    from tidegate.config.clients.client_settings import check_unread_servers, cluster_keys, nothing_found
    from tidegate.config.clients.unused_protocols import warn_of_unused_protocols

    keys = cluster_keys(properties, system_properties())
    # If the file's brokers or protocol were found, any other protocol in the file is probably for a second cluster.
    is_understood = "bootstrap_servers" in keys or "security.protocol" in properties
    if keys["security"].protocol == "PLAINTEXT" and (is_check or not is_understood):
        warn_of_unused_protocols(properties)
    if is_check and not is_understood:
        raise nothing_found(properties, str(path))
    if is_check and "bootstrap_servers" not in keys:
        check_unread_servers(properties, str(path))
    origin = Origin(interface=interface, form="properties", is_command_config=True)
    return {**keys, "security": keys["security"].with_origin(origin)}


def _with_command_config(document: Document) -> Document:
    """Return a sidecar's YAML document with the settings of the properties file that `cluster.command_config` names.
    If neither file has brokers, the result has a fault that names the properties file.
    """
    at, servers = ("cluster", "command_config"), ("cluster", "bootstrap_servers")
    match document.value:
        case {"cluster": {"command_config": str(path), **cluster}, **sections} if path and not document.is_faulty(at):
            if validate(ClusterSecurity, cast("Plain", cluster.pop("security", None)))[0] != ClusterSecurity():
                raise ConfigError([document.fault(at, "cannot be combined with cluster.security; leave one out")])
            if cluster.get("bootstrap_servers") and os.environ.get("TIDEGATE_PREFER_FILE_BROKERS") == "true":
                raise ConfigError([document.fault(servers, _OVERRIDES_FILE)])
            if (properties := _properties(path, read_unmarked(path))) is None:
                raise file_error(path, "must have a client's properties, such as security.protocol=SASL_SSL")
            keys: Any = {**_from_properties(path, properties), **cluster, "command_config": path}
            document = replace(document, value=cast("Plain", {**sections, "cluster": keys}))
            if "bootstrap_servers" not in keys and not document.is_faulty(servers):
                from tidegate.config.clients.client_settings import no_brokers

                fault = no_brokers(properties, path, "cluster.bootstrap_servers")
                return replace(document, faults=(*document.faults, fault), faulty=document.faulty | {servers})
    return document


def _command_cluster(document: Document) -> tuple[Section, str]:
    """Validate a YAML file that was passed with `--command-config`, and return the pair (cluster, prefix). `cluster` is
    the configuration section `cluster`. `prefix` names the sections under which this file has its security keys, such
    as `cluster.security.`.
    """
    tree: Plain = document.value
    if _is_whole_configuration(tree):
        return _parse_sidecar(document).cluster, "cluster.security."
    around = _sections_around(tree)
    model: type[_CommandConfig | _ConfigWithBrokers | _ConfigWithoutBrokers]
    match tree:
        case {"cluster": {"bootstrap_servers": _}}:
            model = _ConfigWithBrokers
        case {"cluster": _}:
            model = _ConfigWithoutBrokers
        case _:
            model = _CommandConfig
            _refuse_misplaced_brokers(document, around)
    _expand_homes(model, document, around)
    for key in reversed(around):
        tree = {str(key): tree}
    config = cast("_CommandConfig", _from_document(model, document, tree, depth=len(around)))
    _refuse_blanks(config, document, document.blanks, around)
    return config.cluster, "".join(f"{key}." for key in ("cluster", "security")[len(around) :])


def _is_whole_configuration(tree: Plain) -> bool:
    """Return whether the YAML of a `--command-config` file has to be validated as the configuration of a sidecar."""
    match tree:
        case {"cluster": {"command_config": _}}:
            return True
        case {"cluster": {"bootstrap_servers": _}, **others}:
            return bool(others)
        case {"cluster": _, **others}:
            return not others.keys().isdisjoint(SidecarConfig.model_fields)
    return False


def _sections_around(tree: Plain) -> KeyPath:
    """Return the enclosing sections that the YAML of a `--command-config` file leaves out."""
    if isinstance(tree, dict) and "cluster" in tree:
        return ()
    return ("cluster",) if isinstance(tree, dict) and "security" in tree else ("cluster", "security")


def _how_to_add_brokers(around: KeyPath) -> str:
    """Return the advice for adding brokers to a YAML file that leaves out the sections `around`."""
    add = "add bootstrap_servers to the section cluster"
    return f"move the security settings into the section cluster.security and {add}" if around else add


def _refuse_misplaced_brokers(document: Document, around: KeyPath) -> None:
    """Raise `ConfigError` if a YAML file without the section `cluster` has a key that seems to name the brokers."""
    from tidegate.config.clients.client_settings import is_like_servers

    for key in document.value if isinstance(document.value, dict) else ():
        if is_like_servers(str(key)):
            reason = f"the sidecar does not read the brokers from this line; {_how_to_add_brokers(around)}"
            raise ConfigError([*document.faults, Fault(name=document.name, line=document.line((key,)), reason=reason)])


def from_arguments(
    *,
    bootstrap: str | None = None,
    listen: str | None = None,
    node_ports: str | None = None,
    admin: str | None = None,
    command_config: str | Path | None = None,
    level: str | None = None,
    write_barrier: str | None = None,
    wait_timeout_ms: int | None = None,
    identity: str | None = None,
    address_map: Sequence[str] = (),
) -> SidecarConfig:
    """Build and return the sidecar's configuration from the command-line options of `tidegate run --bootstrap ...`. If
    an argument is None, the option's default is used.

    Args:
        bootstrap: `HOST:PORT`, or several with commas. The default is the servers in `command_config`.
        listen: `HOST:PORT` of the bootstrap port.
        node_ports: `FIRST-LAST`.
        admin: `HOST:PORT`.
        command_config: a file in one of the formats that `read_command_config` reads.
        level: `consistency.level`.
        write_barrier: `consistency.write_barrier`.
        wait_timeout_ms: `consistency.wait_timeout_ms`.
        identity: the listener's key `identity`.
        address_map: entries of the form `ADVERTISED=DIALLED`. The default is the address map in `command_config`.

    Raises:
        ConfigError: with all errors. An error in an argument has the name of the option, such as `--listen`.
    """
    listener: dict[str, Plain] = {}
    if listen is not None:
        listener["bind"] = listen
    if node_ports is not None:
        listener["node_ports"] = node_ports
    if identity is not None:
        listener["identity"] = identity
    cluster: dict[str, Any] = {} if bootstrap is None else {"bootstrap_servers": bootstrap}
    if address_map:
        cluster["address_map"] = list(address_map)
    faults: list[Fault] = []
    if command_config is None:
        cluster["security"] = ClusterSecurity().with_origin(Origin(interface="options", form="nothing"))
    else:
        try:
            cluster = read_command_config(command_config, needs_brokers=bootstrap is None) | cluster
        except ConfigError as error:
            if bootstrap is None:
                raise
            faults = error.faults
    tree: dict[str, Any] = {"cluster": cluster, "listeners": [listener]}
    if admin is not None:
        tree["admin"] = {"bind": admin}
    consistency = {"level": level, "write_barrier": write_barrier, "wait_timeout_ms": wait_timeout_ms}
    tree["consistency"] = {key: value for key, value in consistency.items() if value is not None}
    config, violations = validate(SidecarConfig, tree)
    if identity is None and (unasked := (("listeners", 0, "identity"), NEEDS_SIDECAR_IDENTITY)) in violations:
        # The user has not passed `--identity`, so report the error for the file, not for that option.
        violations.remove(unasked)
        faults.append(Fault(name=str(command_config), reason=_ADD_IDENTITY))
    faults = [*(_option_fault(at, reason) for at, reason in violations), *faults]
    if faults or config is None:
        raise ConfigError(faults)
    return config


def _option_fault(path: KeyPath, reason: str) -> Fault:
    name = next((option for at, option in _OPTIONS.items() if path[: len(at)] == at), "arguments")
    return Fault(name=name, reason=_WILDCARD_LISTEN if reason == NEEDS_ADVERTISED_HOST else reason)


def _document(text: str, name: str, environment: Mapping[str, str] | None = None) -> Document:
    # Imported here, so that a sidecar without a YAML file saves the megabyte of memory that the YAML parser takes.
    from tidegate.config.document import read_document

    return read_document(text, name, os.environ if environment is None else environment)


def _parse(model: type[Model], document: Document) -> Model:
    try:
        _expand_homes(model, document)
        whole = _with_command_config(document)
        return _from_document(model, whole, whole.value)
    except ConfigError:
        from tidegate.config.backend import BackendConfig

        for other, command in ((SidecarConfig, "tidegate run"), (BackendConfig, "tidegate backend")):
            if _fits_better(other, model, document):
                reason = f"is a configuration for `{command} --config FILE`"
                raise ConfigError([document.fault((), reason)]) from None
        raise


def _parse_sidecar(document: Document) -> SidecarConfig:
    config = _parse(SidecarConfig, document)
    blanks = document.blanks
    if config.cluster.command_config is not None:
        # The section `cluster.security` of the YAML file is not used then.
        blanks = frozenset(at for at in blanks if at[:2] != ("cluster", "security"))
    _refuse_blanks(config, document, blanks)
    return config


def _parse_backend(document: Document) -> BackendConfig:
    from tidegate.config.backend import BackendConfig
    from tidegate.config.backend_rules import doubtful_tildes

    config = _parse(BackendConfig, document)
    _refuse_blanks(config, document, document.blanks | doubtful_tildes(config, document.tildes))
    return config


def _refuse_blanks(config: BaseModel, document: Document, blanks: Iterable[KeyPath], around: KeyPath = ()) -> None:
    """Raise `ConfigError` if one of the keys `blanks` of `document` must have a value. `around` names the sections of
    `config` that the document leaves out.
    """
    violations = blank_faults(config, ((*around, *at) for at in blanks))
    if faults := [document.fault(at[len(around) :], reason) for at, reason in sorted(violations)]:
        raise ConfigError(faults)


def _expand_homes(model: type[BaseModel], document: Document, around: KeyPath = ()) -> None:
    """Replace a leading `~` with the home folder in every file path of `document`, which is changed in place. `around`
    names the sections of `model` that the document leaves out.

    Raises:
        ConfigError: with each path that `expand_home` refuses.
    """
    faults = []

    def expand(tree: Any, path: KeyPath) -> None:
        for name, value in tree.items() if isinstance(tree, dict) else enumerate(tree):
            at = (*path, name)
            if isinstance(value, dict | list):
                expand(value, at)
            elif isinstance(value, str) and value.startswith("~") and _is_path(model, (*around, *at)):
                try:
                    tree[name] = expand_home(value)
                except ValueError as error:
                    faults.append(document.fault(at, str(error)))

    if isinstance(document.value, dict):
        expand(document.value, ())
    if faults:
        raise ConfigError([*document.faults, *faults])


def _is_path(model: type[BaseModel], at: KeyPath) -> bool:
    key = key_at(model, at)
    return at in _PATHS_AS_TEXT or (key is not None and key.kind in (Path, Source))


def _fits_better(model: type[BaseModel], other: type[BaseModel], document: Document) -> bool:
    """Return whether the document fits the pydantic model `model` better than the model `other`. The better model is
    the one that defines more of the document's top-level keys.
    """
    names = set(document.value) if isinstance(document.value, dict) else set()
    return len(names & model.model_fields.keys()) > len(names & other.model_fields.keys())


def _from_document(model: type[Model], document: Document, tree: Plain, depth: int = 0) -> Model:
    """Validate the parsed configuration `tree` against the pydantic model `model`, and return the model instance.
    Warnings are logged, and errors raise a `ConfigError`.

    `tree` is the content of `document`, which the caller has wrapped in `depth` additional sections.
    """
    faults = list(document.faults)
    config = None
    if () not in document.faulty:
        config, violations = validate(model, tree)
        places = ((at[depth:], reason) for at, reason in violations)
        faults += (document.invalid(at, reason) for at, reason in places if not document.is_faulty(at))
    if faults or config is None:
        raise ConfigError(faults)
    for at in sorted(document.unbraced, key=document.line):
        log.warning("%s", document.fault(at, "is taken as text; an environment variable has braces: `${NAME}`"))
    return config
