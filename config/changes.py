"""Compares two configurations of the sidecar, and determines which changes a running sidecar can apply. A key is called
reloadable if a change of its value needs no restart.

Keys that are not in `_RELOADABLE` need a restart.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Any, Final

from tidegate.config.faults import KeyPath, dotted
from tidegate.config.keys import Pattern, matches
from tidegate.config.sidecar import SidecarConfig
from tidegate.config.validation import validate
from tidegate.config.weakening import weakenings

_RELOADABLE: Final[tuple[Pattern, ...]] = tuple(
    tuple(pattern.split("."))
    for pattern in (
        "cluster.bootstrap_servers",
        "cluster.command_config",
        "cluster.allowed_hosts",
        "cluster.address_map",
        "cluster.security.ssl.*",
        "cluster.security.sasl.*",
        "listeners.*.security.ssl.*",
        "listeners.*.security.client_auth",
        "listeners.*.security.allowed_clients",
        "consistency.level",
        "consistency.wait_timeout_ms",
        "consistency.on_timeout",
        "consistency.stall_limit_ms",
        "consistency.write_barrier",
        "limits.*",
        "admin.token_file",
        "admin.allow_remote_without_token",
        "logging.*",
    )
)

_DIFFERENT_IF_UNSET: Final = (("consistency", "wait_timeout_ms"), ("limits", "frame_bytes"))
"""The keys for which the sidecar behaves differently if the user has left the key out than if the user has written its
default value. An unset key is the less strict limit.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Changes:
    """The differences between the running configuration and a reloaded configuration.

    Attributes:
        config: the old configuration with the new values of all reloadable keys.
        live: the changed keys that apply at once, as dotted names.
        restart: the changed keys that need a restart.
        weakened: a message for each setting that the new configuration makes less secure, now or after a restart.
    """

    config: SidecarConfig
    live: tuple[str, ...]
    restart: tuple[str, ...]
    weakened: tuple[str, ...]


class RestartRequired(Exception):
    """Raised if a running sidecar cannot apply any part of a new configuration without a restart. In this case, even
    the changes of reloadable keys are rejected.

    This happens if the new values of the reloadable keys conflict with the old values of the other keys.
    """


def changes(old: SidecarConfig, new: SidecarConfig) -> Changes:
    """Compares the running configuration `old` with the configuration `new`. Returns a `Changes` object, which says
    which changed keys are reloadable and which need a restart.

    Raises:
        RestartRequired: the text says which constraint the combined configuration violates.
    """
    tree = old.model_dump()
    before, after = dict(_flatten((), tree)), dict(_flatten((), new.model_dump()))
    differing = [path for path in {**before, **after} if before.get(path) != after.get(path)]
    if len(old.listeners) != len(new.listeners):
        differing = [("listeners",), *(path for path in differing if path[0] != "listeners")]
    live = [path for path in differing if is_reloadable(path)]
    for path in live:
        _set(tree, path, after[path])
    for section, key in _DIFFERENT_IF_UNSET:
        if key not in getattr(new, section).model_fields_set:
            del tree[section][key]
    config, violations = validate(SidecarConfig, tree)
    if config is None:
        raise RestartRequired("; ".join(f"{dotted(path)}: {reason}" for path, reason in violations))
    restart = [path for path in differing if path not in live]
    before_security = old.cluster.security.model_dump()
    if ("cluster", "security", "protocol") in restart and config.cluster.security.model_dump() != before_security:
        # The old protocol stays in use until a restart. Without this check, an emptied file would remove the CA and the
        # certificate from connections that still use TLS.
        raise RestartRequired(
            "cluster.security.protocol: has changed, and the other changes in cluster.security cannot be applied "
            "without the new protocol"
        )
    # `model_dump` keeps only the keys, so restore the other attributes. A reload can change the format of the settings,
    # but not the way in which Tidegate was started.
    origin = replace(new.cluster.security.origin, interface=old.cluster.security.origin.interface)
    security = config.cluster.security.with_origin(origin)
    if new.cluster.security.uses_canonical_names:
        security = security.with_canonical_names()
    return Changes(
        config=config.model_copy(update={"cluster": config.cluster.model_copy(update={"security": security})}),
        live=tuple(map(dotted, live)),
        restart=tuple(map(dotted, restart)),
        weakened=tuple(weakenings(old, new)),
    )


def is_reloadable(path: KeyPath) -> bool:
    """Whether a running sidecar can apply a change of this key."""
    return any(matches(pattern, path) for pattern in _RELOADABLE)


def _flatten(path: KeyPath, value: Any) -> Iterator[tuple[KeyPath, Any]]:
    if isinstance(value, Mapping):
        for key, entry in value.items():
            yield from _flatten((*path, key), entry)
    elif path == ("listeners",):
        for index, entry in enumerate(value):
            yield from _flatten((*path, index), entry)
    else:
        yield path, value


def _set(tree: Any, path: KeyPath, value: Any) -> None:
    for part in path[:-1]:
        tree = tree[part]
    tree[path[-1]] = value
