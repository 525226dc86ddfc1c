"""Loading of the backend's configuration, and recognition of the kind of file."""

from __future__ import annotations

from pathlib import Path

import pytest

from tidegate.config.backend import BackendConfig
from tidegate.config.faults import ConfigError
from tidegate.config.load import load_any, load_backend, parse_backend
from tidegate.config.sidecar import SidecarConfig
from tidegate.config.values import HostPort

BROKER = '{id: 1, roles: [broker], listen: "127.0.0.1:9092"}'
CONTROLLER = '{id: 2, roles: [controller], controller_listen: "127.0.0.1:9093"}'
NODE_TLS = "quorum: {ssl: {ca_file: f, cert_file: f}, allowed_subjects: 'CN=a,O=b;CN=c'}\n"
BOTH = f"cluster_id: c\nnodes: [{BROKER}, {CONTROLLER}]\n"


def faults(text: str, **environment: str) -> list[str]:
    with pytest.raises(ConfigError) as caught:
        parse_backend(text, "f.yaml", environment)
    return [str(fault) for fault in caught.value.faults]


def test_minimal_file_has_all_defaults() -> None:
    config = parse_backend(BOTH, "f.yaml", {})
    broker, controller = config.nodes
    assert (broker.id, broker.roles, broker.listen) == (1, ("broker",), HostPort("127.0.0.1", 9092))
    assert (controller.controller_listen, controller.listen) == (HostPort("127.0.0.1", 9093), None)
    assert (config.data_dir, config.local, config.admin.bind) == (None, None, None)
    assert (config.noop_interval_ms, config.state_wait_ms) == (500, 3000)
    assert (config.defaults.num_partitions, config.defaults.replication_factor) == (1, 1)


def test_node_with_both_roles() -> None:
    node = '{id: 1, roles: "controller, broker", listen: "h:1", controller_listen: "localhost:2"}'
    config = parse_backend(f"cluster_id: c\ndata_dir: null\nnodes: [{node}]\n", "f.yaml", {})
    assert config.nodes[0].roles == ("controller", "broker")


def test_values_from_the_environment() -> None:
    text = f"cluster_id: ${{ID}}\nnodes: [{BROKER}, {CONTROLLER}]\nstate_wait_ms: ${{WAIT}}\n"
    config = parse_backend(text, "f.yaml", {"ID": "12", "WAIT": "0"})
    assert (config.cluster_id, config.state_wait_ms) == ("12", 0)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("", ["f.yaml:1: cluster_id: required", "f.yaml:1: nodes: required"]),
        ("cluster_id: c\nnodes: []\n", ["f.yaml:2: nodes: must have at least one entry"]),
        (
            "cluster_id: c\nnodes: [{id: 1, roles: [leader]}]\n",
            ["f.yaml:2: nodes[0].roles[0]: must be controller or broker"],
        ),
        ("cluster_id: c\nnodes: [{id: 1, roles: []}]\n", ["f.yaml:2: nodes[0].roles: must have at least one entry"]),
        (
            "cluster_id: c\nnodes: [{id: -1, roles: [broker], listen: 'h:1'}]\n",
            ["f.yaml:2: nodes[0].id: must be a whole number from 0 to 2147483647"],
        ),
        (
            "cluster_id: c\nnodes: [{id: 1, roles: [broker, broker], listen: 'h:1'}]\n",
            ["f.yaml:2: nodes[0].roles: must not name a role twice"],
        ),
        (
            "cluster_id: c\nnodes: [{id: 1, roles: [broker]}, {id: 2, roles: [controller]}]\n",
            [
                "f.yaml:2: nodes[0].listen: required for a broker",
                "f.yaml:2: nodes[1].controller_listen: required for a controller",
            ],
        ),
        (
            f"cluster_id: c\nnodes:\n- {BROKER}\n- {{id: 2, roles: [controller], listen: 'h:1', controller_listen: "
            "'[::1]:2', replay_delay_ms: 5}\n",
            [
                "f.yaml:4: nodes[1].listen: has no effect on a node without the role broker; leave it out",
                "f.yaml:4: nodes[1].replay_delay_ms: has no effect on a node without the role broker; leave it out",
            ],
        ),
        (
            "cluster_id: c\nnodes: [{id: 1, roles: [broker], listen: '0.0.0.0:1', controller_listen: 'h:1'}]\n",
            [
                "f.yaml:2: nodes[0].advertised_host: listen has a wildcard address: "
                "name the host that clients connect to",
                "f.yaml:2: nodes[0].controller_listen: has no effect on a node without the role controller; "
                "leave it out",
            ],
        ),
        (
            f"cluster_id: c\nnodes: [{BROKER}]\n",
            ["f.yaml:2: nodes: must have at least one node with the role controller"],
        ),
        (
            f"cluster_id: c\nnodes: [{CONTROLLER}]\n",
            ["f.yaml:2: nodes: must have at least one node with the role broker"],
        ),
        (
            BOTH + "defaults: {replication_factor: 2}\n",
            ["f.yaml:3: defaults.replication_factor: must not be above the number of brokers (1)"],
        ),
        (
            f"cluster_id: c\nnodes:\n- {BROKER}\n- {CONTROLLER}\n- {{id: 1, roles: [broker], listen: '0.0.0.0:9093', "
            "advertised_host: h}\ndata_dir: null\n",
            [
                "f.yaml:5: nodes[2].id: must be unique among the nodes",
                "f.yaml:5: nodes[2].listen: uses the same port as controller_listen of node 2",
            ],
        ),
        (
            BOTH + "admin: {bind: '127.0.0.1:9092'}\n",
            ["f.yaml:3: admin.bind: uses the same port as listen of node 1"],
        ),
        (
            BOTH + "local: [1, 7, 1]\n",
            ["f.yaml:3: local[1]: must be the id of a node", "f.yaml:3: local[2]: must not name a node twice"],
        ),
        (
            f"cluster_id: c\nnodes: [{CONTROLLER}, {{id: 3, roles: 'broker, controller', listen: 'h:1', "
            "controller_listen: '0.0.0.0:2'}]\nlocal: [2]\n" + NODE_TLS,
            [
                "f.yaml:1: data_dir: required if the controllers run in several processes, because a controller must "
                "remember its vote after a restart",
                "f.yaml:2: nodes[1].controller_listen: must be an address that the other processes can connect to",
            ],
        ),
        (BOTH + "noop_interval: 5\n", ["f.yaml:3: noop_interval: unknown key; did you mean `noop_interval_ms`?"]),
    ],
)
def test_errors_have_line_numbers(text: str, expected: list[str]) -> None:
    assert faults(text) == expected


@pytest.mark.parametrize("listen", ["0.0.0.0:9093", "[::]:9093", "10.0.0.1:9093", "kafka-2:9093"])
def test_controllers_beyond_loopback_need_tls(listen: str) -> None:
    exposed = BOTH.replace("127.0.0.1:9093", listen)
    assert faults(exposed) == [
        "f.yaml:2: nodes[1].controller_listen: must be a loopback address unless the nodes use TLS, because everybody "
        "who can connect could act as a node; set quorum.ssl and quorum.allowed_subjects"
    ]
    assert parse_backend(exposed + NODE_TLS, "f.yaml", {}).quorum.allowed_subjects == ("CN=a,O=b", "CN=c")


@pytest.mark.parametrize(
    ("quorum", "expected"),
    [
        (
            "{ssl: {cert_file: f}}",
            [
                "ssl.ca_file: required for TLS between nodes: each node verifies the other node's certificate",
                "allowed_subjects: required for TLS between nodes; list the subjects of the nodes' certificates",
            ],
        ),
        (
            "{ssl: {ca_file: f}, allowed_subjects: [CN=a]}",
            ["ssl.cert_file: required for TLS between nodes: each node verifies the other node's certificate"],
        ),
        (
            "{allowed_subjects: [CN=a]}",
            ["allowed_subjects: has no effect without TLS between nodes; set ssl.ca_file and ssl.cert_file"],
        ),
    ],
)
def test_tls_between_nodes_is_mutual(quorum: str, expected: list[str]) -> None:
    assert faults(BOTH + f"quorum: {quorum}\n") == [f"f.yaml:3: quorum.{fault}" for fault in expected]


def test_nodes_on_different_addresses_may_share_a_port() -> None:
    nodes = f"{BROKER}, {CONTROLLER}, {{id: 3, roles: [broker], listen: '127.0.0.2:9092'}}"
    assert len(parse_backend(f"cluster_id: c\nnodes: [{nodes}]\n", "f.yaml", {}).nodes) == 3


def test_errors_contain_no_values() -> None:
    text = (
        'cluster_id: ["${S}"]\nnodes: [{id: "${S}", roles: "${S}", listen: "${S}"}]\ndata_dir: "${S}"\nlocal: "${S}"\n'
    )
    found = faults(text, S="hunter2")
    assert len(found) == 5
    assert not [fault for fault in found if "hunter2" in fault]


@pytest.mark.parametrize(
    ("text", "kind"),
    [(BOTH, BackendConfig), ("cluster: {bootstrap_servers: 'h:1'}\nlogging: {level: debug}\n", SidecarConfig)],
)
def test_kind_of_file_is_recognised_by_its_keys(tmp_path: Path, text: str, kind: type) -> None:
    path = tmp_path / "some.yaml"
    path.write_text(text)
    assert isinstance(load_any(path), kind)


@pytest.mark.parametrize(
    ("text", "fault"),
    [
        ("nodes: 5\n", "1: cluster_id: required"),
        ("state_wait_ms: 5\nadmin: {}\n", "1: cluster_id: required"),
        ("listeners: []\nadmin: {}\n", "1: cluster.bootstrap_servers: required"),
        (
            "[]\n",
            "1: must be a section: indented lines `key: value`, with a space after the colon",
        ),
        ("", "1: cluster.bootstrap_servers: required"),
    ],
)
def test_errors_depend_on_the_kind_of_file(tmp_path: Path, text: str, fault: str) -> None:
    path = tmp_path / "some.yaml"
    path.write_text(text)
    with pytest.raises(ConfigError) as caught:
        load_any(path)
    assert str(caught.value.faults[0]) == f"{path}:{fault}"


def test_load_from_a_file(tmp_path: Path) -> None:
    path = tmp_path / "backend.yaml"
    path.write_text(BOTH)
    assert load_backend(path) == parse_backend(BOTH, "f", {})


@pytest.mark.parametrize(
    ("security", "expected"),
    [
        ("{protocol: SSL}", ["ssl.cert_file: required with protocol SSL"]),
        (
            "{ssl: {cert_file: f}, client_auth: required}",
            [
                "ssl.cert_file: has no effect with protocol PLAINTEXT; set protocol SSL",
                "client_auth: has no effect with protocol PLAINTEXT; set protocol SSL",
            ],
        ),
        (
            "{protocol: SASL_SSL, ssl: {cert_file: f}, client_auth: optional}",
            ["ssl.ca_file: required with client_auth optional; name the CA that signs the clients' certificates"],
        ),
        (
            "{protocol: SSL, ssl: {cert_file: f, ca_file: f, verify_hostname: false}}",
            [
                "ssl.ca_file: has no effect with client_auth none; set client_auth, or leave it out",
                "ssl.verify_hostname: has no effect on a listener, because clients' host names are not checked; "
                "leave it out",
            ],
        ),
        (
            "{users_file: f, session_lifetime_ms: 5, delegation_token_secret_file: f}",
            [
                "users_file: has no effect with protocol PLAINTEXT; set protocol SASL_PLAINTEXT",
                "session_lifetime_ms: has no effect with protocol PLAINTEXT; set protocol SASL_PLAINTEXT",
                "delegation_token_secret_file: has no effect with protocol PLAINTEXT, because clients do not "
                "authenticate; set protocol SASL_PLAINTEXT",
            ],
        ),
        (
            "{protocol: SSL, ssl: {cert_file: f}, users_file: f}",
            ["users_file: has no effect with protocol SSL; set protocol SASL_SSL"],
        ),
        (
            "{super_users: ['User:a'], allow_everyone_if_no_acl_found: true}",
            [
                "super_users: has no effect without an authorizer; set authorizer standard",
                "allow_everyone_if_no_acl_found: has no effect without an authorizer; set authorizer standard",
            ],
        ),
        (
            "{authorizer: standard, super_users: [admin]}",
            ["super_users[0]: must be TYPE:NAME, for example User:admin"],
        ),
    ],
)
def test_ignored_security_keys_are_rejected(security: str, expected: list[str]) -> None:
    assert faults(BOTH + f"security: {security}\n") == [f"f.yaml:3: security.{fault}" for fault in expected]


@pytest.mark.parametrize("users", ['"User:a;User:CN=b,O=c"', '["User:a", "User:CN=b,O=c"]'])
def test_super_users_as_list_or_text(users: str) -> None:
    text = BOTH + f"security: {{authorizer: standard, super_users: {users}}}\n"
    assert parse_backend(text, "f.yaml", {}).security.super_users == ("User:a", "User:CN=b,O=c")


EXPOSED = BOTH.replace('"127.0.0.1:9092"', '"0.0.0.0:9092", advertised_host: kafka')


@pytest.mark.parametrize("text", [EXPOSED, EXPOSED + "local: [2]\n", BOTH.replace("127.0.0.1:9092", "10.0.0.1:9092")])
def test_cluster_for_other_machines_must_say_where_its_data_is(text):
    (fault,) = faults(text)
    assert "data_dir: required if a broker listens on more than loopback" in fault
    assert "name a folder, or write `data_dir: null`" in fault
    assert parse_backend(text + "data_dir: null\n", "f.yaml", {}).data_dir is None
    assert str(parse_backend(text + "data_dir: data\n", "f.yaml", {}).data_dir) == "data"


@pytest.mark.parametrize("line", ["data_dir: ${DIR}", "data_dir: ''"])
def test_empty_data_dir_does_not_mean_memory(line):
    (fault,) = faults(f"{EXPOSED}{line}\n", DIR="")
    assert "data_dir: " in fault


@pytest.mark.parametrize(
    ("text", "key"),
    [
        (EXPOSED + "data_dir: VALUE\n", "data_dir"),
        (EXPOSED + "data_dir: VALUE # from a template\nlocal: [2]\n", "data_dir"),
        (BOTH + "data_dir: VALUE\n", "data_dir"),
        (BOTH + "local: VALUE\n", "local"),
        (BOTH + NODE_TLS.replace("f}", "f, crl_file: VALUE}"), "quorum.ssl.crl_file"),
        (
            BOTH + "security: {protocol: SSL, client_auth: required, ssl: {ca_file: f, cert_file: f, crl_file: VALUE}}",
            "security.ssl.crl_file",
        ),
    ],
)
def test_blank_value_does_not_give_up_data_or_a_check(text, key, tmp_path):
    (fault,) = faults(text.replace("VALUE", ""))
    assert fault.startswith(f"f.yaml:3: {key}: has no value; ")
    assert f"write `{key.rpartition('.')[2]}: null`" in fault
    assert parse_backend(text.replace("VALUE", "null"), "f.yaml", {}).nodes
    (tmp_path / "f.yaml").write_text(text.replace("VALUE", ""))
    with pytest.raises(ConfigError, match="has no value"):
        load_any(tmp_path / "f.yaml")


def test_tilde_does_not_mean_memory_for_other_machines():
    (fault,) = faults(EXPOSED + "data_dir: ~\n")
    assert "write `data_dir: null`" in fault


@pytest.mark.parametrize(
    "text",
    [
        EXPOSED + "data_dir:\nlocal: [1]\n",
        BOTH + "security:\nadmin:\n  bind:\nquorum:\n  ssl:\n    crl_file:\n",
        BOTH + "local: ~\nsecurity: {protocol: SSL, ssl: {cert_file: f, key_password_file: , crl_file: }}\n",
        'cluster_id: c\nlocal:\nnodes: [{id: 1, roles: "broker,controller", listen: "127.0.0.1:1", advertised_host: ,'
        ' controller_listen: "127.0.0.1:2"}]',
    ],
)
def test_blank_value_that_gives_up_nothing_is_accepted(text):
    assert parse_backend(text, "f.yaml", {}).nodes


def test_broker_alone_needs_no_data_dir():
    assert parse_backend(EXPOSED + "local: [1]\n", "f.yaml", {}).data_dir is None


@pytest.mark.parametrize("local", ["[1]", "[2]"])
@pytest.mark.parametrize(
    "logins",
    [
        "protocol: SASL_PLAINTEXT",
        "protocol: SSL, ssl: {ca_file: f, cert_file: f}, client_auth: required",
        "protocol: SSL, ssl: {ca_file: f, cert_file: f}, client_auth: optional",
    ],
)
@pytest.mark.parametrize("authorizer", ["none", "standard"])
def test_several_processes_with_logins_need_tls_between_nodes(logins, local, authorizer):
    protected = f"{BOTH}security: {{{logins}, authorizer: {authorizer}}}\n"
    (fault,) = faults(f"{protected}local: {local}\n")
    assert "quorum.ssl: required if a cluster with logins runs in several processes" in fault
    assert "set quorum.ssl and quorum.allowed_subjects, or remove `local`" in fault
    for accepted in (
        f"{protected}{NODE_TLS}local: {local}\n",
        protected,
        f"{protected}local: [1, 2]\n",
        f"{BOTH}security: {{protocol: SSL, ssl: {{cert_file: f}}}}\nlocal: {local}\n",
        f"{BOTH}security: {{authorizer: standard}}\nlocal: {local}\n",
    ):
        assert parse_backend(accepted, "f.yaml", {}).nodes
