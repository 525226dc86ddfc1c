"""What the chart renders, alone and as a dependency; tests/integration/deploy/test_kubernetes.py upgrades it."""

import json

import pytest
import yaml

from tests.support.charts import CHART, RELOADING_DEPLOYMENT, configuration_in, names_everywhere, names_in, parent_chart
from tests.unit.deploy.manifests import VERSIONS, configuration_text, configured, helm, manifests, notes, pod, rendered
from tidegate.config.faults import ConfigError
from tidegate.config.load import parse_sidecar

pytestmark = pytest.mark.ci

INSTANCE = {"app.kubernetes.io/instance": "shop"}


def pod_metadata(found):
    return found["Deployment"]["spec"]["template"]["metadata"]


@pytest.mark.parametrize("policy", [{}, {"kafkaCidrs": []}, {"enabled": False, "kafkaNamespace": "kafka"}])
def test_a_dependency_has_no_policy_unless_asked(policy, tmp_path):
    found = manifests(helm("template", "shop", parent_chart(tmp_path, {"networkPolicy": policy})))
    assert found.keys() == {"ConfigMap"}


@pytest.mark.parametrize(
    "policy", [{"enabled": True}, {"kafkaNamespace": "kafka"}, {"monitoringNamespace": "monitoring"}, {"egress": [{}]}]
)
def test_any_value_gives_a_dependency_a_policy_for_the_release(policy, tmp_path):
    found = manifests(helm("template", "shop", parent_chart(tmp_path, {"networkPolicy": policy})))["NetworkPolicy"]
    assert (found["metadata"], found["spec"]["podSelector"]) == ({"name": "shop-tidegate"}, {"matchLabels": INSTANCE})


def test_the_policy_of_a_dependency_can_spare_other_pods(tmp_path):
    chart = parent_chart(tmp_path, {"networkPolicy": {"podLabels": {"kafka": True}}})
    selector = manifests(helm("template", "shop", chart))["NetworkPolicy"]["spec"]["podSelector"]
    assert selector == {"matchLabels": INSTANCE | {"kafka": "true"}}


def test_a_dependency_with_a_deployment_restricts_only_that(tmp_path):
    found = manifests(helm("template", "shop", parent_chart(tmp_path, {"deployment": True})))
    assert found["NetworkPolicy"]["metadata"]["name"] == "shop-tidegate"
    assert found["NetworkPolicy"]["spec"]["podSelector"]["matchLabels"] == pod_metadata(found)["labels"] != INSTANCE
    assert found["Deployment"]["spec"]["selector"] == {"matchLabels": INSTANCE}, "an upgrade cannot change it"


@pytest.mark.parametrize(
    ("value", "has_operator", "wanted"),
    [("auto", False, False), ("auto", True, True), (True, False, True), (False, True, False), (None, True, False)],
)
def test_pod_monitor_follows_the_operator_unless_set(value, has_operator, wanted, tmp_path):
    options = ["--api-versions", "monitoring.coreos.com/v1/PodMonitor"] if has_operator else []
    assert ("PodMonitor" in rendered(tmp_path, {"podMonitor": value}, *options)) == wanted


@pytest.mark.parametrize(
    ("config", "replaces"),
    [
        ({"consistency": {"level": "linearizable"}, "logging": {"level": "debug"}, "limits": {"sessions": 5}}, False),
        ({"cluster": {"bootstrap_servers": ["a:1", "b:1"], "security": {"ssl": {"ca_file": "/a"}}}}, False),
        ({"listeners": [{"security": {"allowed_clients": ["a"]}}]}, False),
        ({"consistency": {"scope": "connection"}}, True),
        ({"consistency": {"expose_state": False}}, True),
        ({"cluster": {"security": {"protocol": "SSL"}}}, True),
        ({"listeners": [{"identity": "sidecar"}]}, True),
        ({"listeners": [{}, {}]}, True),
    ],
)
def test_pods_that_reload_are_replaced_for_keys_that_need_a_restart(config, replaces, tmp_path):
    before, after = (
        pod_metadata(manifests(helm("template", "shop", parent_chart(tmp_path, values, RELOADING_DEPLOYMENT))))
        for values in ({}, {"config": config})
    )
    assert (after != before) == replaces


def test_pod_takes_pull_secrets_annotations_and_placement(tmp_path):
    spread = {"maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "DoNotSchedule"}
    apart = {"requiredDuringSchedulingIgnoredDuringExecution": [{"topologyKey": "host"}]}
    values = {
        "imagePullSecrets": [{"name": "registry"}],
        "nodeSelector": {"pool": "kafka"},
        "tolerations": [{"key": "dedicated", "operator": "Exists"}],
        "affinity": {"podAntiAffinity": apart},
        "topologySpreadConstraints": [spread],
        "priorityClassName": "high",
    }
    found = rendered(tmp_path, values | {"podAnnotations": {"prometheus.io/port": 9464, "team": "a: b"}})
    assert pod(found).items() >= values.items()
    assert pod_metadata(found)["annotations"].items() > {"prometheus.io/port": "9464", "team": "a: b"}.items()
    pytest.importorskip("kubernetes_validate").validate(found["Deployment"], VERSIONS[-1], strict=True)


@pytest.mark.parametrize("secrets", [["registry"], "registry"])
def test_a_pull_secret_may_be_just_a_name(secrets, tmp_path):
    assert pod(rendered(tmp_path, {"imagePullSecrets": secrets}))["imagePullSecrets"] == [{"name": "registry"}]


@pytest.mark.parametrize(
    "values",
    [
        {"global": {"registry": "a"}, "enabled": True, "nameOverride": "a", "serviceAccount": {"automount": True}},
        {"replicas": "3", "resources": None, "secrets": None, "env": None, "podMonitor": {"enabled": True}},
        {"networkPolicy": {"enabled": None}, "podMonitor": None, "tolerations": {}, "podAnnotations": None},
        {"networkPolicy": {"enabled": "yes", "kafkaPorts": ["9093"], "port": 1}},
        {"config": {"cluster": {"bootstrap_servers": "${KAFKA},a", "security": {"protocol": "ssl"}}}},
        {"config": {"limits": {"drain_timeout_ms": "${DRAIN}", "held_bytes": 2**40}}},
        {
            "config": {"cluster": {"bootstrap_servers": None, "command_config": "/etc/tidegate/client.properties"}},
            "networkPolicy": {"kafkaPorts": [9093]},
        },
    ],
)
def test_lenient_values_are_rendered(values, tmp_path):
    found = rendered(tmp_path, values)
    text = configuration_in(found["Deployment"]["spec"]["template"])
    assert yaml.safe_load(text) == yaml.safe_load(found["ConfigMap"]["data"]["sidecar.yaml"])


@pytest.mark.parametrize(("namespace", "port"), [("kube-system", 53), ("openshift-dns", 5353)])
def test_the_policy_allows_dns(namespace, port):
    to = [{"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": namespace}}}]
    rule = {"to": to, "ports": [{"port": port, "protocol": "UDP"}, {"port": port}]}
    assert rule in manifests()["NetworkPolicy"]["spec"]["egress"]


def test_the_pod_monitor_takes_labels(tmp_path):
    found = rendered(tmp_path, {"podMonitor": True, "podMonitorLabels": {"release": "stack", "tier": 1}})
    assert found["PodMonitor"]["metadata"]["labels"] == {"release": "stack", "tier": "1"}


RENAMED = {"name": "admin", "items": [{"key": "bearer", "path": "token"}]}


@pytest.mark.parametrize(
    ("file", "secrets", "sent"),
    [
        ("/etc/tidegate/token", [{"name": "admin"}], {"name": "admin", "key": "token"}),
        ("/etc/tidegate/token", [{"name": "kafka"}, RENAMED], {"name": "admin", "key": "bearer"}),
        ("/etc/tidegate/other", [{"name": "kafka"}, RENAMED], {"name": "kafka", "key": "other"}),
        ("/etc/tidegate/token", [{"name": "kafka"}, {"name": "admin"}], None),
        ("/etc/tidegate/${FILE}", [{"name": "admin"}], None),
        ("/run/token", [{"name": "admin"}], None),
        (None, [{"name": "kafka"}], None),
    ],
)
def test_the_pod_monitor_sends_the_admin_token_if_its_secret_is_certain(file, secrets, sent, tmp_path):
    admin = {"token_file": file} if file else {}
    found = rendered(tmp_path, {"podMonitor": True, "secrets": secrets, "config": {"admin": admin}})
    (endpoint,) = found["PodMonitor"]["spec"]["podMetricsEndpoints"]
    assert endpoint.get("authorization") == (sent and {"credentials": sent})


WITH_BROKERS = "bootstrap.servers=of-file:9096"
SIDECAR = {"name": "KAFKA_BOOTSTRAP_SERVERS", "value": "127.0.0.1:19092"}
OVERRIDE = {"name": "KAFKA_BOOTSTRAP_SERVERS", "value": "localhost:19092"}
REFERENCE = {"name": "BROKERS", "value": "$(KAFKA_BOOTSTRAP_SERVERS)"}


@pytest.mark.parametrize(
    ("env", "expected"),
    [
        (None, [SIDECAR]),
        ([REFERENCE], [SIDECAR, REFERENCE]),
        ([None, REFERENCE], [SIDECAR, REFERENCE]),
        ([OVERRIDE, REFERENCE], [OVERRIDE, REFERENCE]),
    ],
)
def test_env_keeps_the_sidecar(env, expected, tmp_path):
    (application,) = pod(rendered(tmp_path, {"application": {"env": env}}))["containers"]
    assert application["env"] == expected


@pytest.mark.parametrize(
    ("bind", "address"),
    [
        ("localhost:9092", "localhost:9092"),
        ("0.0.0.0:9092", "127.0.0.1:9092"),
        ("[::]:9092", "[::1]:9092"),
        ("${BIND}", "127.0.0.1:19092"),
        ("${BIND:-127.0.0.2:29092}", "127.0.0.2:29092"),
        ("${HOST}:${PORT:-29092}", "127.0.0.1:29092"),
    ],
)
def test_env_follows_the_listener(bind, address, tmp_path):
    (application,) = pod(rendered(tmp_path, {"config": {"listeners": [{"bind": bind}]}}))["containers"]
    assert application["env"] == [SIDECAR | {"value": address}]


LEVEL = {"name": "LEVEL", "value": "debug"}
WITH_ADDRESS = {"KAFKA_BOOTSTRAP_SERVERS": "theirs:9092"}


def environment(application, source, folder):
    """Returns the application's variables by the kubelet's rules: a later source wins, and `env` wins over all."""
    application = application | {"envFrom": [{"configMapRef": {"name": "theirs"}}]}
    (folder / "values.json").write_text(json.dumps({"application": application}))
    text = helm("template", "shop", str(CHART), "-f", str(folder / "values.json"))
    config_maps = [each for each in yaml.safe_load_all(text) if each and each["kind"] == "ConfigMap"]
    sources = {each["metadata"]["name"]: each["data"] for each in config_maps} | {"theirs": source}
    (container,) = pod(manifests(text))["containers"]
    variables = {}
    for entry in container["envFrom"]:
        variables |= sources[entry["configMapRef"]["name"]]
    return variables | {entry["name"]: entry["value"] for entry in container["env"] or ()}


@pytest.mark.parametrize(
    ("application", "source", "address"),
    [
        ({"env": [LEVEL]}, WITH_ADDRESS, "theirs:9092"),
        ({"env": None}, WITH_ADDRESS, "theirs:9092"),
        ({"env": [LEVEL]}, {}, SIDECAR["value"]),
        ({"env": None}, {}, SIDECAR["value"]),
        ({"env": [OVERRIDE]}, WITH_ADDRESS, OVERRIDE["value"]),
        ({}, WITH_ADDRESS, SIDECAR["value"]),
    ],
)
def test_address_with_env_from(application, source, address, tmp_path):
    own = {entry["name"]: entry["value"] for entry in application.get("env") or ()}
    assert environment(application, source, tmp_path) == own | {"KAFKA_BOOTSTRAP_SERVERS": address}


@pytest.mark.parametrize("application", [{"env": [LEVEL]}, {"env": None}, {"env": [LEVEL, SIDECAR]}, {}])
def test_notes_warn_if_env_from_wins(application, tmp_path):
    is_bypassed = environment(application, WITH_ADDRESS, tmp_path)["KAFKA_BOOTSTRAP_SERVERS"] == "theirs:9092"
    text = notes(tmp_path, {"application": application | {"envFrom": [{"configMapRef": {"name": "theirs"}}]}})
    assert ("may bypass the sidecar" in text) == is_bypassed
    if is_bypassed:
        assert yaml.safe_load(text.partition(", add ")[2].partition(" to application.env")[0]) == SIDECAR


def test_no_warning_without_env_from(tmp_path):
    assert "bypass" not in notes(tmp_path, {"application": {"env": [LEVEL]}})


def test_new_address_replaces_the_pods(tmp_path):
    """A running container does not see a change of the ConfigMap that its variables came from."""
    values = {"application": {"env": [LEVEL], "envFrom": [{"secretRef": {"name": "theirs"}}]}}
    moved = values | {"config": {"listeners": [{"bind": "127.0.0.1:9092"}]}}
    assert pod_metadata(rendered(tmp_path, values)) != pod_metadata(rendered(tmp_path, moved))


def test_application_has_one_name():
    text = helm("template", "shop", str(CHART), "--set", "application.name=orders")
    assert pod(manifests(text))["containers"][0]["name"] == "orders"
    assert "name: application" not in text


@pytest.mark.parametrize(
    ("line", "keys", "policy", "broker", "ports"),
    [
        (WITH_BROKERS, {}, {}, "of-file:9096", [9092, 9093, 9094, 9096, 9098]),
        (WITH_BROKERS, {}, {"kafkaPorts": [9096]}, "of-file:9096", [9092, 9096]),
        (WITH_BROKERS, {"bootstrap_servers": ["of-values:9094"]}, {}, "of-values:9094", [9094]),
        ("security.protocol=SSL", {"bootstrap_servers": ["of-values:9094"]}, {}, "of-values:9094", [9094]),
    ],
)
def test_brokers_of_command_config(line, keys, policy, broker, ports, tmp_path, monkeypatch):
    file = tmp_path / "client.properties"
    file.write_text(line)
    cluster = {"command_config": str(file), **keys}
    found = rendered(tmp_path, {"config": {"cluster": cluster}, "networkPolicy": policy, "env": [REFERENCE]})
    (sidecar,) = pod(found)["initContainers"]
    assert REFERENCE in sidecar["env"]
    for variable in sidecar["env"]:
        monkeypatch.setenv(variable["name"], variable["value"])
    assert list(map(str, configured(found).cluster.bootstrap_servers)) == [broker]
    assert found["NetworkPolicy"]["spec"]["egress"][0] == {"ports": [{"port": port} for port in ports]}


@pytest.mark.parametrize(
    "line", ["", "bootstrap.servers=", "bootstrap-servers=of-file:9096", "BOOTSTRAP_SERVERS=of-file:9096"]
)
def test_a_file_without_brokers_gets_none_from_the_chart(line, tmp_path, monkeypatch):
    file = tmp_path / "client.properties"
    file.write_text(f"{line}\nsecurity.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.username=ann\nsasl.password=a")
    found = rendered(tmp_path, {"config": {"cluster": {"command_config": str(file)}}})
    for variable in pod(found)["initContainers"][0].get("env", ()):
        monkeypatch.setenv(variable["name"], variable["value"])
    with pytest.raises(ConfigError, match=r"client\.properties(:1)?: .*bootstrap\.servers"):
        parse_sidecar(configuration_text(found), "chart")


def test_values_without_a_file_keep_the_default_brokers(tmp_path):
    assert list(map(str, configured(rendered(tmp_path, {})).cluster.bootstrap_servers)) == [
        "kafka-bootstrap.kafka:9092"
    ]


def test_a_configuration_from_a_secret_needs_no_brokers_in_the_values(tmp_path):
    values = {"secrets": [{"name": "conf", "items": [{"key": "a", "path": "sidecar.yaml"}]}]}
    assert rendered(tmp_path, values)["NetworkPolicy"]["spec"]["egress"][0] == {"ports": [{"port": 9092}]}
    assert "WARNING" not in notes(tmp_path, values)


def test_dns_on_the_node(tmp_path):
    anywhere = {"ports": [{"port": 53, "protocol": "UDP"}, {"port": 53}]}
    *others, rule = manifests()["NetworkPolicy"]["spec"]["egress"]
    assert rule == anywhere
    narrowed = rendered(tmp_path, {"networkPolicy": {"dnsCidrs": ["192.0.2.10/32"]}})["NetworkPolicy"]
    assert narrowed["spec"]["egress"] == [*others, anywhere | {"to": [{"ipBlock": {"cidr": "192.0.2.10/32"}}]}]


@pytest.mark.parametrize(
    ("values", "bind"),
    [
        ({}, "[::]:9464"),
        ({"config": {"admin": None}}, "[::]:9464"),
        ({"config": {"admin": {"token_file": "/etc/tidegate/token"}}}, "[::]:9464"),
        ({"config": {"admin": {"bind": "0.0.0.0:9464"}}}, "0.0.0.0:9464"),
        ({"config": {"admin": {"bind": "[::]:9000"}}}, "[::]:9000"),
    ],
)
def test_admin_families(values, bind, tmp_path):
    found = rendered(tmp_path, values)
    (sidecar,) = pod(found)["initContainers"]
    assert str(configured(found).admin.bind) == bind
    assert sidecar["ports"][0]["containerPort"] == int(bind.rpartition(":")[2])


def test_policy_in_an_ipv6_cluster(tmp_path):
    assert "ipBlock" not in json.dumps(manifests()["NetworkPolicy"]), "a CIDR would leave out the other family"
    config = {"cluster": {"bootstrap_servers": ["[fd00::1]:9093", "[fd00::2]"]}, "admin": {"bind": "[::]:9000"}}
    found = rendered(tmp_path, {"config": config, "networkPolicy": {"kafkaCidrs": ["fd00::/64"]}})
    policy = found["NetworkPolicy"]["spec"]
    assert policy["ingress"][0]["ports"] == [{"port": 9000}]
    assert policy["egress"][0] == {
        "ports": [{"port": 9093}, {"port": 9092}],
        "to": [{"ipBlock": {"cidr": "fd00::/64"}}],
    }


@pytest.mark.parametrize("name", ["no", "1e3", "null", 0, 1234, 123456789])
def test_names_stay_text(name, tmp_path):
    text = str(name)
    values = names_everywhere(name) | {"podMonitor": True, "config": {"admin": {"token_file": f"/etc/tidegate/{name}"}}}
    (tmp_path / "values.json").write_text(json.dumps(values))
    found = manifests(helm("template", text, str(CHART), "-f", str(tmp_path / "values.json")))
    assert names_in(found["Deployment"], found["ServiceAccount"], found["NetworkPolicy"]) == {text}
    monitor = found["PodMonitor"]["spec"]
    assert monitor["selector"]["matchLabels"] == {"app.kubernetes.io/instance": text}
    assert monitor["podMetricsEndpoints"][0]["authorization"]["credentials"] == {"name": text, "key": text}


def test_notes_warn_of_a_name_that_became_a_boolean(tmp_path):
    text = notes(tmp_path, {"networkPolicy": {"kafkaNamespace": False}})
    assert "WARNING: Helm has read networkPolicy.kafkaNamespace as the boolean false" in text
