"""Long-running pods carry their configuration, Jobs stay as they were, and the page's recipes render as written."""

import re
from pathlib import Path

import pytest
import yaml

from tests.support.charts import configuration_in, parent_chart, writable_volume
from tests.unit.deploy.manifests import (
    DEPENDENCIES_EXAMPLE,
    DEPLOYMENT_EXAMPLE,
    HOOK_EXAMPLE,
    JOB_EXAMPLE,
    JOB_TEXTS,
    PAGE,
    VALUES_EXAMPLE,
    VERSIONS,
    configured,
    helm,
    manifests,
    notes,
    pod,
    rendered,
)
from tidegate.config.load import parse_sidecar

pytestmark = pytest.mark.ci

AUDIT = {"logging": {"audit_file": "/var/lib/tidegate/audit.log"}}
STATE = {"state_file": "/var/lib/tidegate/state.json"}
HELM_TIMEOUT_S = 300


def in_own_chart(folder, values, template):
    return manifests(helm("template", "shop", parent_chart(folder, values, template)))


@pytest.fixture(params=["our chart", "own chart"])
def deployed(request, tmp_path):
    """Renders values with each of the two Deployments."""
    if request.param == "our chart":
        return lambda values: rendered(tmp_path, values)
    return lambda values: in_own_chart(tmp_path, values, DEPLOYMENT_EXAMPLE)


@pytest.mark.parametrize("recorded", JOB_TEXTS, ids=["defaults", "other values"])
def test_the_templates_of_a_job_never_change(recorded, tmp_path):
    names = ("container", "volume", "annotations", "labels")
    lines = (f'{name}: {{{{ include "tidegate.{name}" .Subcharts.tidegate | toJson }}}}' for name in names)
    found = in_own_chart(tmp_path, recorded["values"], "\n".join(["kind: Texts", *lines]))["Texts"]
    assert found == {"kind": "Texts", **{name: recorded[name] for name in names}}


def test_a_parent_chart_may_wrap_the_container(tmp_path):
    wrapper = '{{- define "tidegate.sidecar" }}{{ include "tidegate.container" .Subcharts.tidegate }}{{ end }}'
    template = wrapper + JOB_EXAMPLE.replace('"tidegate.container" .Subcharts.tidegate', '"tidegate.sidecar" .')
    assert in_own_chart(tmp_path, {}, template) == in_own_chart(tmp_path, {}, JOB_EXAMPLE)


@pytest.mark.parametrize(
    "config",
    [
        {"admin": {"token_file": "/etc/tidegate/token"}},
        {"cluster": {"bootstrap_servers": ["other:9093"], "security": {"protocol": "SSL"}}},
        {"consistency": {"level": "linearizable"}},
    ],
)
def test_a_change_reaches_only_new_pods(config, deployed):
    before = deployed({})
    after = deployed({"config": config})
    old_pod = before["Deployment"]["spec"]["template"]
    new_pod = after["Deployment"]["spec"]["template"]
    # Only the ConfigMap of the upgrade is left, also for the former ReplicaSet.
    old_text = configuration_in(old_pod, [after["ConfigMap"]])
    new_text = configuration_in(new_pod, [after["ConfigMap"]])
    assert yaml.safe_load(old_text) == yaml.safe_load(before["ConfigMap"]["data"]["sidecar.yaml"])
    for section, keys in config.items():
        assert yaml.safe_load(new_text)[section].items() >= keys.items()
    assert new_pod != old_pod


def test_secrets_are_mounted_so_that_they_reload(deployed):
    secrets = [{"name": "ca"}, {"name": "user", "items": [{"key": "a", "path": "b"}]}]
    found = deployed({"secrets": secrets})
    (volume,) = pod(found)["volumes"]
    assert volume["projected"]["sources"][1:] == [{"secret": each} for each in secrets]
    (mount,) = pod(found)["initContainers"][0]["volumeMounts"]
    assert "subPath" not in mount


@pytest.mark.parametrize("optional", [False, True])
def test_a_secret_may_replace_the_configuration(optional, deployed):
    own = {
        "name": "conf",
        "optional": optional,
        "items": [{"key": "a", "path": "a"}, {"key": "b", "path": "sidecar.yaml"}],
    }
    (volume,) = pod(deployed({"secrets": [{"name": "ca"}, own]}))["volumes"]
    sources = [{"configMap": {"name": "shop-tidegate"}}, {"secret": {"name": "ca"}}, {"secret": own}]
    assert volume["projected"]["sources"] == sources


def test_other_items_leave_the_configuration_in_the_pod(deployed):
    found = deployed({"secrets": [{"name": "conf", "items": [{"key": "sidecar.yaml", "path": "old/sidecar.yaml"}]}]})
    text = configuration_in(found["Deployment"]["spec"]["template"])
    assert yaml.safe_load(text) == yaml.safe_load(found["ConfigMap"]["data"]["sidecar.yaml"])


def test_pod_annotations_do_not_replace_the_configuration(tmp_path):
    found = rendered(tmp_path, {"podAnnotations": {"tidegate/config": "other", "team": "orders"}})
    assert configured(found) == configured(manifests())
    assert found["Deployment"]["spec"]["template"]["metadata"]["annotations"]["team"] == "orders"


def test_a_listed_port_outlasts_a_mistyped_one(tmp_path):
    values = {"config": {"cluster": {"bootstrap_servers": ["kafka:9029"]}}, "networkPolicy": {"kafkaPorts": [9092]}}
    brokers, *_ = rendered(tmp_path, values)["NetworkPolicy"]["spec"]["egress"]
    assert {"port": 9092} in brokers["ports"]


@pytest.mark.parametrize("name", ["a\u2028b", "a\u2029b"])
def test_unicode_separators_reach_the_pod(name, deployed):
    found = deployed({"config": {"listeners": [{"name": name}]}})
    text = configuration_in(found["Deployment"]["spec"]["template"])
    assert yaml.safe_load(text)["listeners"] == [{"name": name}]


def test_configuration_stays_text(deployed):
    name = "no: 'a' \"b\" # {{ c }}"
    sasl = {"mechanism": "PLAIN", "username": name, "password_file": "/etc/tidegate/password"}
    config = {"cluster": {"security": {"protocol": "SASL_SSL", "sasl": sasl}}, "limits": {"held_bytes": 2**40}}
    found = configured(deployed({"config": config}))
    assert found.cluster.security.sasl.username == name
    assert found.limits.held_bytes == 2**40


def test_a_hung_sidecar_gets_only_the_drain_timeout(deployed):
    found = deployed({})
    probe = pod(found)["initContainers"][0]["livenessProbe"]
    assert probe.pop("terminationGracePeriodSeconds") == configured(found).limits.drain_timeout_ms / 1000 == 10
    assert probe == {"httpGet": {"path": "/livez", "port": "tidegate-admin"}, "timeoutSeconds": 5}


@pytest.mark.parametrize(
    ("config", "is_writable"),
    [
        (AUDIT, True),
        (STATE, True),
        (AUDIT | STATE, True),
        ({"state_file": "${STATE:-/var/lib/tidegate/state.json}"}, True),
        ({"logging": {"audit_file": "/var/lib//tidegate/${POD}.log"}}, True),
        ({"logging": None, "state_file": None}, False),
        ({"logging": {"audit_file": "/dev/stdout"}}, False),
        ({"state_file": "/var/lib/tidegate-2/state.json"}, False),
    ],
)
def test_a_writable_folder_only_if_it_is_used(config, is_writable, deployed):
    spec = pod(deployed({"config": config}))
    folders = [each for each in spec["volumes"] if "emptyDir" in each]
    assert len(folders) == is_writable
    writable = {each["name"] for each in spec["initContainers"][0]["volumeMounts"] if not each.get("readOnly")}
    assert writable == {each["name"] for each in folders}
    assert writable_volume(spec, "/var/lib/tidegate") == (folders[0] if is_writable else None)


@pytest.mark.parametrize("index", [0, 9], ids=["first", "last"])
def test_a_patched_in_volume_keeps_the_audit_file(index, deployed):
    spec = pod(deployed({"config": AUDIT}))
    own = {"name": "tidegate-data", "persistentVolumeClaim": {"claimName": "audit"}}
    spec["volumes"].insert(index, own)
    spec["initContainers"][0]["volumeMounts"].insert(index, {"name": own["name"], "mountPath": "/var/lib/tidegate"})
    assert writable_volume(spec, "/var/lib/tidegate") == own


@pytest.mark.parametrize(
    ("config", "keys"),
    [
        ({}, []),
        (AUDIT | STATE, []),
        ({"logging": {"audit_file": "/dev/stdout"}}, []),
        ({"state_file": "/dev/stdout"}, ["state_file"]),
        (AUDIT | {"state_file": "state.json"}, ["state_file"]),
        ({"state_file": "/var/lib/tidegate/../state.json"}, ["state_file"]),
        ({"logging": {"audit_file": "/var/lib/tidegate/logs/audit.log"}}, ["logging.audit_file"]),
        (
            {"logging": {"audit_file": "/var/log/audit.log"}, "state_file": "${STATE}"},
            ["logging.audit_file", "state_file"],
        ),
    ],
)
def test_notes_warn_of_files_elsewhere(config, keys, tmp_path):
    text = notes(tmp_path, {"config": config})
    assert re.findall(r"^WARNING: config\.(\S+) is .* Use /var/lib/tidegate/", text, re.MULTILINE) == keys


@pytest.mark.parametrize("recipe", [DEPLOYMENT_EXAMPLE, JOB_EXAMPLE, HOOK_EXAMPLE], ids=["Deployment", "Job", "hook"])
def test_recipes_are_valid_as_written(recipe, tmp_path):
    found = in_own_chart(tmp_path, VALUES_EXAMPLE, recipe)
    config_map = found.pop("ConfigMap")
    (workload,) = found.values()
    pytest.importorskip("kubernetes_validate").validate(workload, VERSIONS[0], strict=True)
    template = workload["spec"]["template"]
    config = parse_sidecar(configuration_in(template, [config_map]), "recipe", {})
    assert list(map(str, config.cluster.bootstrap_servers)) == ["kafka.kafka:9092"]
    (application,) = template["spec"]["containers"]
    assert application["env"] == [{"name": "KAFKA_BOOTSTRAP_SERVERS", "value": str(config.listeners[0].bind)}]


def test_the_own_chart_passes_lint(tmp_path):
    chart = Path(parent_chart(tmp_path, VALUES_EXAMPLE, DEPLOYMENT_EXAMPLE, JOB_EXAMPLE, HOOK_EXAMPLE))
    (chart / "Chart.yaml").write_text(f"apiVersion: v2\nname: shop\nversion: 1.0.0\n{DEPENDENCIES_EXAMPLE}")
    assert "0 chart(s) failed" in helm("lint", "--strict", str(chart))


@pytest.mark.parametrize("recipe", [JOB_EXAMPLE, HOOK_EXAMPLE], ids=["Job", "hook"])
def test_jobs_fail_before_helm_gives_up(recipe, tmp_path):
    job = in_own_chart(tmp_path, VALUES_EXAMPLE, recipe)["Job"]["spec"]
    # The Job's deadline deletes a running pod and its log, so the pod's own deadline must come first.
    assert job["template"]["spec"]["activeDeadlineSeconds"] < job["activeDeadlineSeconds"] < HELM_TIMEOUT_S


def test_images_on_the_page_have_tags():
    images = re.findall(r"\bimage(?:: |=)([\w./:-]+)", PAGE.read_text())
    assert len(images) > 4
    assert [image for image in images if not re.search(r":\d", image)] == []
