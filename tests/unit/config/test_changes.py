"""Which changes a running sidecar can apply, and which need a restart."""

from typing import Any

import pytest

from tidegate.config.changes import RestartRequired, changes, is_reloadable
from tidegate.config.keys import ANY, keys_of
from tidegate.config.sidecar import SidecarConfig

pytestmark = pytest.mark.row("6.2")

BASE: dict[str, Any] = {"cluster": {"bootstrap_servers": ["a:1"]}}


def config(**sections: Any) -> SidecarConfig:
    return SidecarConfig.model_validate({**BASE, **sections})


def test_unchanged_configuration() -> None:
    full = config(
        listeners=[{"bind": "[::1]:7", "node_ports": "8-9", "advertised_node_ports": "18-19"}],
        consistency={"level": "eventual"},
        limits={"sessions": 5},
        state_file="/state",
    )
    outcome = changes(full, full)
    assert (outcome.config, outcome.live, outcome.restart) == (full, (), ())


def test_only_reloadable_keys_are_applied() -> None:
    former = config(consistency={"level": "session", "scope": "service"}, admin={"bind": "h:5"})
    new = config(
        cluster={"bootstrap_servers": ["a:1", "b:2"], "probe": {"timeout_ms": 50}},
        consistency={"level": "eventual", "scope": "connection", "stall_limit_ms": 5},
        limits={"connections": 3},
        logging={"level": "debug"},
        admin={"bind": "h:6", "token_file": "/t", "allow_remote_without_token": True},
    )
    outcome = changes(former, new)
    assert set(outcome.live) == {
        "cluster.bootstrap_servers",
        "consistency.level",
        "consistency.stall_limit_ms",
        "consistency.write_barrier",
        "limits.connections",
        "logging.level",
        "admin.token_file",
        "admin.allow_remote_without_token",
    }
    assert set(outcome.restart) == {"cluster.probe.timeout_ms", "consistency.scope", "admin.bind"}
    in_force = outcome.config
    assert (in_force.limits, in_force.logging) == (new.limits, new.logging)
    assert in_force.cluster.bootstrap_servers == new.cluster.bootstrap_servers
    assert (in_force.consistency.level, in_force.consistency.scope) == ("eventual", "service")
    assert in_force.consistency.stall_limit_ms == 5
    assert in_force.cluster.probe == former.cluster.probe
    assert str(in_force.admin.bind) == "h:5"


def test_certificates_are_reloadable_but_new_listeners_are_not() -> None:
    secured = {"protocol": "SSL", "ssl": {"cert_file": "/c"}}
    former = config(listeners=[{"security": secured}])
    new = config(listeners=[{"security": {**secured, "ssl": {"cert_file": "/d", "key_file": "/k"}}}])
    outcome = changes(former, new)
    assert outcome.live == ("listeners[0].security.ssl.cert_file", "listeners[0].security.ssl.key_file")
    assert outcome.config == new
    two = config(listeners=[{"security": secured}, {"name": "b", "bind": "h:1", "node_ports": "2-3"}])
    outcome = changes(former, two)
    assert (outcome.config, outcome.live, outcome.restart) == (former, (), ("listeners",))


def test_inconsistent_mixture_requires_a_restart() -> None:
    new = config(cluster={"bootstrap_servers": ["a:1"], "security": {"protocol": "SSL", "ssl": {"ca_file": "/ca"}}})
    with pytest.raises(
        RestartRequired, match=r"cluster\.security\.ssl\.ca_file: has no effect with protocol PLAINTEXT"
    ):
        changes(config(), new)


def test_reloadable_patterns_match_keys() -> None:
    live = {
        pattern
        for pattern, key in keys_of(SidecarConfig).items()
        if is_reloadable(tuple(0 if part == ANY else part for part in pattern))
    }
    assert ("cluster", "security", "sasl", "token_file") in live
    assert ("limits", "sessions") in live
    assert ("consistency", "scope") not in live
    assert len({pattern[:2] for pattern in live if pattern[0] == "consistency"}) == 5
