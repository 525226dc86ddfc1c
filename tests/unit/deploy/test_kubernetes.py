"""The Helm chart renders the plain manifests, and Kubernetes accepts them."""

import runpy
import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

from tests.support.charts import parent_chart
from tests.support.programs import program
from tests.unit.deploy.manifests import DEPLOYMENT_EXAMPLE, FOLDER, VERSIONS, configured, helm, manifests, pod

pytestmark = pytest.mark.ci


def test_helm_finds_no_fault_in_the_chart() -> None:
    assert "0 chart(s) failed" in helm("lint", "--strict", "chart")


def test_the_manifests_are_those_of_the_chart() -> None:
    render = runpy.run_path(str(FOLDER / "render_manifests.py"))["manifests"]
    text = (FOLDER / "manifests.yaml").read_text()
    assert text == render(program("helm", "Helm")), "run .venv/bin/python deploy/kubernetes/render_manifests.py"


def test_an_overlay_configures_the_manifests(tmp_path):
    patch = {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": "application-tidegate"},
        "data": {"sidecar.yaml": "cluster: {bootstrap_servers: [patched:9092]}"},
    }
    overlay = {"resources": ["manifests.yaml"], "patches": [{"patch": yaml.safe_dump(patch)}]}
    shutil.copy(FOLDER / "manifests.yaml", tmp_path)
    (tmp_path / "kustomization.yaml").write_text(yaml.safe_dump(overlay))
    found = manifests(subprocess.check_output([program("kustomize", "kustomize"), "build", tmp_path], text=True))
    assert list(map(str, configured(found).cluster.bootstrap_servers)) == ["patched:9092"]


@pytest.mark.parametrize("version", VERSIONS)
def test_kubernetes_accepts_the_manifests(version: str) -> None:
    validate = pytest.importorskip("kubernetes_validate").validate
    found = manifests()
    for manifest in found.values():
        validate(manifest, version, strict=True)


def test_values_reach_sidecar_probes_and_policy() -> None:
    admin, servers = "config.admin.bind=0.0.0.0:9999", "config.cluster.bootstrap_servers={a.b:9093,c.b:9094}"
    found = manifests(helm("template", "orders", "chart", "--set", admin, "--set", servers))
    assert {str(server) for server in configured(found).cluster.bootstrap_servers} == {"a.b:9093", "c.b:9094"}
    (sidecar,) = pod(found)["initContainers"]
    assert sidecar["ports"] == [{"name": "tidegate-admin", "containerPort": 9999}]
    policy = found["NetworkPolicy"]["spec"]
    assert policy["ingress"][0]["ports"] == [{"port": 9999}]
    assert policy["egress"][0]["ports"] == [{"port": 9093}, {"port": 9094}]


def test_another_chart_includes_only_the_sidecar(tmp_path: Path) -> None:
    found = manifests(helm("template", "shop", parent_chart(tmp_path, {}, DEPLOYMENT_EXAMPLE)))
    assert found.keys() == {"ConfigMap", "Deployment"}
    ours = manifests(helm("template", "shop", "chart"))
    for key in ("initContainers", "volumes", "terminationGracePeriodSeconds"):
        assert pod(found)[key] == pod(ours)[key]
    assert configured(found) == configured(ours)


def test_by_default_the_pod_starts_and_serves_without_kafka():
    (sidecar,) = pod(manifests())["initContainers"]
    assert {sidecar[name]["httpGet"]["path"] for name in ("startupProbe", "readinessProbe")} == {"/livez"}


def test_secrets_and_environment_reach_only_the_sidecar():
    values = (
        'env=[{"name":"AWS_REGION","value":"eu-west-1"}],envFrom=[{"secretRef":{"name":"login"}}],'
        'serviceAccount={"create":true,"annotations":{"role":"orders"}},podLabels={"identity":"true"},podMonitor=false'
    )
    found = manifests(helm("template", "orders", "chart", "-f", "strimzi.yaml", "--set-json", values))
    (sidecar,) = pod(found)["initContainers"]
    assert sidecar["env"] == [{"name": "AWS_REGION", "value": "eu-west-1"}]
    assert sidecar["envFrom"] == [{"secretRef": {"name": "login"}}]
    assert pod(found)["containers"] == pod(manifests())["containers"]
    account = {"name": pod(found)["serviceAccountName"], "annotations": {"role": "orders"}}
    assert found["ServiceAccount"]["metadata"] == account
    assert found["Deployment"]["spec"]["template"]["metadata"]["labels"]["identity"] == "true"
    for manifest in found.values():
        pytest.importorskip("kubernetes_validate").validate(manifest, VERSIONS[-1], strict=True)


@pytest.mark.parametrize(
    ("servers", "ports"),
    [('"a:9093, SSL://b:9093,c,"', [9093, 9092, 9096]), ("null", [9096]), ('"${KAFKA},${HOST}:9094"', [9094, 9096])],
)
def test_network_policy_can_be_narrowed(servers, ports):
    policy = 'networkPolicy={"kafkaNamespace":"kafka","kafkaCidrs":["192.0.2.0/24"],"kafkaPorts":[9096]}'
    found = manifests(
        helm("template", "a", "chart", "--set-json", f"{policy},config.cluster.bootstrap_servers={servers}")
    )
    assert found["NetworkPolicy"]["spec"]["egress"][0] == {
        "ports": [{"port": port} for port in ports],
        "to": [
            {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "kafka"}}},
            {"ipBlock": {"cidr": "192.0.2.0/24"}},
        ],
    }


def test_pod_probes_the_admin_listener() -> None:
    found = manifests(helm("template", "orders", "chart", "--set", "requireKafka=true,podMonitor=true"))
    config = configured(found)
    (sidecar,), (application,) = pod(found)["initContainers"], pod(found)["containers"]
    probes = {name: sidecar[name]["httpGet"] for name in ("startupProbe", "readinessProbe", "livenessProbe")}
    assert {name: probe["path"] for name, probe in probes.items()} == {
        "startupProbe": "/readyz",
        "readinessProbe": "/readyz",
        "livenessProbe": "/livez",
    }
    assert sidecar["ports"] == [{"name": "tidegate-admin", "containerPort": config.admin.bind.port}]
    (metrics,) = found["PodMonitor"]["spec"]["podMetricsEndpoints"]
    assert {metrics["port"], *(probe["port"] for probe in probes.values())} == {"tidegate-admin"}
    assert config.admin.bind.is_wildcard
    assert application["env"][0]["value"] == str(config.listeners[0].bind)


def test_probes_are_patient_with_a_busy_node() -> None:
    (sidecar,) = pod(manifests())["initContainers"]
    assert {sidecar[name]["timeoutSeconds"] for name in ("startupProbe", "readinessProbe", "livenessProbe")} == {5}


def test_sidecar_container_has_no_privileges() -> None:
    (sidecar,) = pod(manifests())["initContainers"]
    assert sidecar["securityContext"] == {
        "runAsNonRoot": True,
        "allowPrivilegeEscalation": False,
        "readOnlyRootFilesystem": True,
        "capabilities": {"drop": ["ALL"]},
        "seccompProfile": {"type": "RuntimeDefault"},
    }
    assert sidecar["resources"]["limits"]["memory"]
    assert pod(manifests())["automountServiceAccountToken"] is False


def test_network_policy_allows_brokers_and_metrics() -> None:
    found = manifests(helm("template", "orders", "chart", "--set", "podMonitor=true"))
    config, policy = configured(found), found["NetworkPolicy"]["spec"]
    labels = found["Deployment"]["spec"]["template"]["metadata"]["labels"]
    assert policy["podSelector"]["matchLabels"] == labels == found["PodMonitor"]["spec"]["selector"]["matchLabels"]
    (metrics,), (brokers, *_) = policy["ingress"], policy["egress"]
    assert metrics["ports"] == [{"port": config.admin.bind.port}]
    (bootstrap,) = config.cluster.bootstrap_servers
    assert brokers == {"ports": [{"port": bootstrap.port}]}, "brokers may be outside Kubernetes"


def test_termination_grace_period_covers_the_drain() -> None:
    found = manifests()
    assert 1000 * pod(found)["terminationGracePeriodSeconds"] > configured(found).limits.drain_timeout_ms


def test_labels_of_the_pod_are_text():
    found = manifests(helm("template", "a", "chart", "--set", "podLabels.version=1,podLabels.identity=true"))
    labels = found["Deployment"]["spec"]["template"]["metadata"]["labels"]
    assert (labels["version"], labels["identity"]) == ("1", "true")
