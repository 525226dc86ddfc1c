"""A real Kubernetes API server takes what the manual installs, and upgrades keep what the last release made."""

import itertools
import json
import re
import shlex
import subprocess
import zipfile
from collections.abc import Mapping
from pathlib import Path
from typing import Final

import pytest

from tests.support.charts import CHART, RELOADING_DEPLOYMENT, configuration_in, names_everywhere, names_in, parent_chart
from tests.support.kubernetes import api_server, request
from tests.support.programs import program
from tests.support.recipes import ROOT, commands
from tests.unit.deploy.manifests import DEPLOYMENT_EXAMPLE, HOOK_EXAMPLE, JOB_EXAMPLE, PAGE, VALUES_EXAMPLE, built
from tidegate.config.load import parse_sidecar

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900), pytest.mark.xdist_group("kubernetes")]

OPERATOR: Final = "github.com/prometheus-operator/prometheus-operator@v0.92.1"
DEFINITION: Final = f"{OPERATOR}/example/prometheus-operator-crd/monitoring.coreos.com_podmonitors.yaml"
POLICIES: Final = "/apis/networking.k8s.io/v1/namespaces/{}/networkpolicies"
OWN_POLICY: Final = """
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: shop}
spec:
  podSelector: {matchLabels: {app.kubernetes.io/instance: shop}}
  ingress: [{ports: [{port: 8080}]}]
"""
NUMBERS: Final = itertools.count()


def helm(environment: Mapping[str, str], *arguments: str, exit_code: int = 0) -> str:
    """Returns what it prints, the server's warnings included."""
    command = [program("helm", "Helm"), *arguments]
    result = subprocess.run(
        command,
        cwd=ROOT,
        env=environment,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=300,
        check=False,
    )
    assert result.returncode == exit_code, result.stdout
    return result.stdout


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    """Without the Prometheus Operator."""
    with api_server(tmp_path_factory.mktemp("kubernetes")) as environment:
        yield environment


def in_new_namespace(server):
    name = f"shop-{next(NUMBERS)}"
    metadata = {"name": name, "labels": {"pod-security.kubernetes.io/warn": "restricted"}}
    request(server, "/api/v1/namespaces", {"metadata": metadata})
    return {**server, "HELM_NAMESPACE": name}


@pytest.fixture
def cluster(server):
    return in_new_namespace(server)


@pytest.fixture(scope="module")
def released(tmp_path_factory):
    """The chart of the last release whose commit the changelog names."""
    commit = re.search(r"as commit (\w+)", (ROOT / "CHANGELOG.md").read_text())[1]
    command = [program("git", "git"), "archive", f"{commit}:{CHART.relative_to(ROOT)}"]
    archive = subprocess.run(command, cwd=ROOT, capture_output=True, check=False)
    if archive.returncode:
        pytest.skip(f"this copy of the repository lacks the commit {commit}")
    folder = tmp_path_factory.mktemp("released")
    subprocess.run([program("tar", "tar"), "-x"], input=archive.stdout, cwd=folder, check=True)
    return folder


def policies(cluster):
    found = request(cluster, POLICIES.format(cluster["HELM_NAMESPACE"]))["items"]
    return {policy["metadata"]["name"]: policy["spec"] for policy in found}


def documented_arguments():
    (documented,) = (line for line in commands(PAGE) if line.startswith("helm install "))
    return shlex.split(documented)[1:]


def test_documented_command_needs_no_operator(cluster):
    shown = helm(cluster, *documented_arguments())
    assert "STATUS: deployed" in shown
    assert "has created no PodMonitor" in shown
    assert policies(cluster).keys() == {"orders"}
    # Only the application violates the Pod Security Standard, not the sidecar.
    assert r"runAsNonRoot != true (pod or container \"application\" must" in shown
    assert r"\"tidegate\"" not in shown


def install_operator(environment: Mapping[str, str], folder: Path) -> None:
    """Installs what the Prometheus Operator's source says of a PodMonitor."""
    command = [program("go", "Go"), "mod", "download", "-json", OPERATOR]
    found = json.loads(subprocess.run(command, cwd=folder, stdout=subprocess.PIPE, timeout=300, check=True).stdout)
    (folder / "chart/crds").mkdir(parents=True)
    with zipfile.ZipFile(found["Zip"]) as source:
        (folder / "chart/crds/podmonitors.yaml").write_bytes(source.read(DEFINITION))
    (folder / "chart/Chart.yaml").write_text("{apiVersion: v2, name: cluster, version: 1.0.0}\n")
    helm(environment, "install", "cluster", str(folder / "chart"))


def test_with_the_operator_a_pod_monitor_is_made_and_kept(tmp_path):
    with api_server(tmp_path) as server:
        cluster = in_new_namespace(server)
        install_operator(cluster, tmp_path)
        token = "secrets[0].name=admin,config.admin.token_file=/etc/tidegate/token"
        assert "WARNING" not in helm(cluster, *documented_arguments(), "--set", f"{token},podMonitorLabels.release=a")
        unclear = helm(cluster, "install", "b", str(CHART), "--dry-run=server", "--set", f"{token},secrets[1].name=b")
        assert "WARNING: the PodMonitor cannot send the admin token" in unclear
        helm(cluster, "install", "shop", parent_chart(tmp_path, {}))
        helm(cluster, "upgrade", "shop", parent_chart(tmp_path, {}))
        found = request(cluster, "/apis/monitoring.coreos.com/v1/podmonitors")["items"]
    monitors = {monitor["metadata"]["name"]: monitor for monitor in found}
    assert monitors.keys() == {"orders-tidegate", "shop-tidegate"}
    assert monitors["orders-tidegate"]["metadata"]["labels"]["release"] == "a"
    (endpoint,) = monitors["orders-tidegate"]["spec"]["podMetricsEndpoints"]
    assert endpoint["authorization"] == {"credentials": {"name": "admin", "key": "token"}}


def test_a_new_dependency_leaves_the_applications_policy_alone(cluster, tmp_path):
    helm(cluster, "install", "shop", parent_chart(tmp_path, {}, OWN_POLICY))
    own = policies(cluster)
    assert [policy["policyTypes"] for policy in own.values()] == [["Ingress"]]
    helm(cluster, "upgrade", "shop", parent_chart(tmp_path, {}, OWN_POLICY))
    assert policies(cluster) == own
    helm(cluster, "upgrade", "shop", parent_chart(tmp_path, {"networkPolicy": {"kafkaPorts": [1]}}, OWN_POLICY))
    assert policies(cluster).keys() == {"shop", "shop-tidegate"}
    assert policies(cluster)["shop"] == own["shop"]


@pytest.mark.parametrize("dependency", [None, CHART], ids=["no dependency", "a dependency without its policy"])
def test_an_upgrade_does_not_take_the_applications_policy_for_ours(dependency, cluster, tmp_path):
    values = {"networkPolicy": {"enabled": False}}
    helm(cluster, "install", "shop", parent_chart(tmp_path, values, OWN_POLICY, dependency=dependency))
    own = policies(cluster)
    helm(cluster, "upgrade", "shop", parent_chart(tmp_path, {}, OWN_POLICY))
    assert policies(cluster) == own


@pytest.mark.parametrize("values", [{}, {"deployment": True}])
def test_upgrades_keep_the_policy_of_a_dependency_until_it_is_turned_off(values, released, cluster, tmp_path):
    asked = {"networkPolicy": {"enabled": True}}
    helm(cluster, "install", "shop", parent_chart(tmp_path, values | asked, dependency=released))
    before = policies(cluster)
    assert before.keys() == {"shop-tidegate"}
    for _ in range(2):
        helm(cluster, "upgrade", "shop", parent_chart(tmp_path, values))
        assert policies(cluster) == before
    helm(cluster, "upgrade", "shop", parent_chart(tmp_path, values | {"networkPolicy": {"enabled": False}}))
    assert policies(cluster) == {}


def test_doubtful_values_get_one_warning_with_the_remedy(cluster):
    def warnings(values):
        shown = helm(cluster, "install", "shop", str(CHART), "--dry-run=server", "--set", values)
        return [line for line in shown.splitlines() if line.startswith("WARNING: ")]

    assert warnings("global.a=1,replicas=1,networkPolicy.kafkaNamespace=a") == []
    top, below, admin = warnings("replica=1,networkPolicy.kafkaNamspace=a,config.admin.bind=127.0.0.1:9000")
    assert "value replica is unknown" in top
    assert ", replicas, " in top
    assert "value networkPolicy.kafkaNamspace is unknown" in below
    assert ", kafkaNamespace, " in below
    assert "Use [::]:9000" in admin
    (brokers,) = warnings("config.cluster.bootstrap_servers=null,networkPolicy.enabled=false")
    assert "Set config.cluster.bootstrap_servers" in brokers
    (ports,) = warnings("config.cluster.command_config=/etc/tidegate/client.properties")
    assert "Set networkPolicy.kafkaPorts" in ports


def test_upgrades_with_reused_values_replace_pods_for_each_change(released, cluster):
    def generation_after(value, exit_code=0):
        helm(cluster, "upgrade", "shop", str(CHART), "--reuse-values", "--set", value, exit_code=exit_code)
        path = f"/apis/apps/v1/namespaces/{cluster['HELM_NAMESPACE']}/deployments/shop"
        return request(cluster, path)["metadata"]["generation"]

    helm(cluster, "install", "shop", str(released))
    before = policies(cluster)
    first = generation_after("imagePullSecrets[0].name=registry,nodeSelector.gpu=false,podAnnotations.port=1")
    assert policies(cluster) == before
    assert generation_after("config.consistency.level=linearizable") == first + 1
    assert generation_after("config.consistency.level=linearizable") == first + 1
    assert generation_after("config.consistency.scop=connection", exit_code=1) == first + 1
    assert generation_after("config.consistency.scope=connection") == first + 2


def pod_template(cluster, name, kind="deployments"):
    group = "batch" if kind == "jobs" else "apps"
    return request(cluster, f"/apis/{group}/v1/namespaces/{cluster['HELM_NAMESPACE']}/{kind}/{name}")["spec"][
        "template"
    ]


def config_maps(cluster):
    return request(cluster, f"/api/v1/namespaces/{cluster['HELM_NAMESPACE']}/configmaps")["items"]


def test_documented_rollback_passes_two_bad_upgrades(cluster):
    helm(cluster, *documented_arguments())
    working = pod_template(cluster, "orders")
    for value in ("config.admin.token_file=/etc/tidegate/token", "secrets[0].name=typo"):
        helm(cluster, "upgrade", "orders", str(CHART), "--reuse-values", "--set", value)
    lines = (line for line in commands(PAGE) if line.startswith(("helm history ", "helm rollback ")))
    history, rollback = (shlex.split(line)[1:] for line in lines)
    (installed,) = (line for line in helm(cluster, *history).splitlines() if "Install complete" in line)
    rollback[rollback.index("REVISION")] = installed.split()[0]
    # No node runs the pods, so Helm must not wait for them.
    rollback.remove("--wait")
    helm(cluster, *rollback)
    assert pod_template(cluster, "orders") == working


def test_server_accepts_a_configuration_from_a_secret(cluster):
    values = ("--set-json", 'secrets=[{"name": "conf", "items": [{"key": "sidecar.yaml", "path": "sidecar.yaml"}]}]')
    helm(cluster, "install", "shop", str(CHART), *values)
    (volume,) = pod_template(cluster, "shop")["spec"]["volumes"]
    assert volume["projected"]["sources"][-1]["secret"]["items"] == [{"key": "sidecar.yaml", "path": "sidecar.yaml"}]


@pytest.mark.parametrize("reuses", [False, True], ids=["the same values", "--reuse-values"])
def test_the_last_release_is_upgraded_and_rolled_back(reuses, released, cluster):
    values = ("--set", "secrets[0].name=login,config.consistency.level=linearizable")
    helm(cluster, "install", "shop", str(released), *values)
    before = pod_template(cluster, "shop")
    policy = policies(cluster)

    options = ("--reuse-values",) if reuses else values
    assert "WARNING" not in helm(cluster, "upgrade", "shop", str(CHART), *options, "--set", "image=tidegate:next")
    after = pod_template(cluster, "shop")
    assert after["spec"]["initContainers"][0]["image"] == "tidegate:next"
    assert after["spec"]["volumes"] == before["spec"]["volumes"]
    assert parse_sidecar(configuration_in(after), "pod", {}).consistency.level == "linearizable"
    assert policies(cluster) == policy

    helm(cluster, "rollback", "shop", "1")
    assert pod_template(cluster, "shop") == before


def test_a_dependency_of_the_last_release_is_upgraded_and_rolled_back(released, cluster, tmp_path):
    def templates():
        return pod_template(cluster, "shop-orders"), pod_template(cluster, "shop-import", "jobs")

    def delete_job():
        """Follows the upgrade step for a Job whose template changes."""
        path = f"/apis/batch/v1/namespaces/{cluster['HELM_NAMESPACE']}/jobs/shop-import?propagationPolicy=Background"
        assert request(cluster, path, method="DELETE")

    values = VALUES_EXAMPLE | {"config": VALUES_EXAMPLE["config"] | {"state_file": "/var/lib/tidegate/state.json"}}
    helm(
        cluster,
        "install",
        "shop",
        parent_chart(tmp_path, values, RELOADING_DEPLOYMENT, JOB_EXAMPLE, dependency=released),
    )
    deployment, job = templates()
    delete_job()
    helm(cluster, "upgrade", "shop", parent_chart(tmp_path, values, RELOADING_DEPLOYMENT, JOB_EXAMPLE))
    for template in templates():
        config = parse_sidecar(configuration_in(template, config_maps(cluster)), "pod", {})
        assert str(config.admin.bind) == "[::]:9464"

    helm(cluster, "upgrade", "shop", parent_chart(tmp_path, values, DEPLOYMENT_EXAMPLE, JOB_EXAMPLE))
    assert "state.json" in configuration_in(pod_template(cluster, "shop-orders"))

    delete_job()
    helm(cluster, "rollback", "shop", "1")
    # Kubernetes labels the template with the id of the Job, which is new.
    former_deployment, former_job = templates()
    assert (former_deployment, former_job["spec"]) == (deployment, job["spec"])


def test_a_hook_has_its_configuration_before_the_config_map_exists(cluster, tmp_path):
    values = {"config": {"consistency": {"level": "linearizable"}}, "secrets": [{"name": "login"}]}
    # No node runs the Job, so Helm stops at the hook.
    helm(cluster, "install", "shop", parent_chart(tmp_path, values, HOOK_EXAMPLE), "--timeout", "2s", exit_code=1)
    namespace = cluster["HELM_NAMESPACE"]
    assert request(cluster, f"/api/v1/namespaces/{namespace}/configmaps/shop-tidegate") is None
    pod = request(cluster, f"/apis/batch/v1/namespaces/{namespace}/jobs/shop-topics")["spec"]["template"]
    (sidecar,), (volume,) = pod["spec"]["initContainers"], pod["spec"]["volumes"]
    own, secret = volume["projected"]["sources"]
    (mount,), (file,) = sidecar["volumeMounts"], own["downwardAPI"]["items"]
    assert (mount["name"], f"{mount['mountPath']}/{file['path']}") == (volume["name"], sidecar["args"][-1])
    text = pod["metadata"]["annotations"][file["fieldRef"]["fieldPath"].split("'")[1]]
    assert parse_sidecar(text, "hook", {}).consistency.level == "linearizable"
    assert secret == {"secret": {"name": "login"}}


def test_a_plain_job_outlasts_a_change_of_the_configuration(cluster, tmp_path):
    helm(cluster, "install", "shop", parent_chart(tmp_path, {}, JOB_EXAMPLE))
    changed = parent_chart(tmp_path, {"config": {"consistency": {"scope": "connection"}}}, JOB_EXAMPLE)
    assert "STATUS: deployed" in helm(cluster, "upgrade", "shop", changed)


def test_server_accepts_what_the_component_has_patched(cluster, tmp_path):
    for each in built(tmp_path).values():
        group = "api" if each["apiVersion"] == "v1" else "apis"
        path = f"/{group}/{each['apiVersion']}/namespaces/{cluster['HELM_NAMESPACE']}/{each['kind'].lower()}s"
        assert request(cluster, path, each)["metadata"]["uid"]


@pytest.mark.parametrize("name", ["no", "1e3", 1234])
def test_server_accepts_names_that_look_like_other_types(name, server, tmp_path):
    text = str(name)
    request(server, "/api/v1/namespaces", {"metadata": {"name": text}})
    cluster = {**server, "HELM_NAMESPACE": text}
    (tmp_path / "values.json").write_text(json.dumps(names_everywhere(name)))
    helm(cluster, "install", text, str(CHART), "-f", str(tmp_path / "values.json"))
    helm(cluster, "upgrade", text, str(CHART), "--reuse-values", "--set", f"serviceAccount.name={name}")
    deployment = request(cluster, f"/apis/apps/v1/namespaces/{name}/deployments/{name}")
    account = request(cluster, f"/api/v1/namespaces/{name}/serviceaccounts/{name}")
    policy = request(cluster, f"{POLICIES.format(name)}/{name}")
    assert names_in(deployment, account, policy) == {text}


@pytest.mark.parametrize("release", ["no", "1234"])
def test_documented_deployment_takes_any_release(release, cluster, tmp_path):
    helm(cluster, "install", release, parent_chart(tmp_path, VALUES_EXAMPLE, DEPLOYMENT_EXAMPLE))
    labels = pod_template(cluster, f"{release}-orders")["metadata"]["labels"]
    assert labels["app.kubernetes.io/instance"] == release


def test_server_accepts_a_policy_for_ipv6(cluster):
    cidrs = "networkPolicy.kafkaCidrs={fd00::/64,192.0.2.0/24},networkPolicy.dnsCidrs={fd00::a/128}"
    helm(cluster, "install", "shop", str(CHART), "--set", cidrs)
    brokers, *_, dns = policies(cluster)["shop"]["egress"]
    assert [each["ipBlock"]["cidr"] for each in brokers["to"] + dns["to"]] == [
        "fd00::/64",
        "192.0.2.0/24",
        "fd00::a/128",
    ]
