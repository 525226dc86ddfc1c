"""The kustomization of the manual adds the chart's sidecar to labelled workloads, and changes nothing else."""

import shutil
import subprocess

import pytest
import yaml

from tests.support.programs import program
from tests.support.recipes import blocks
from tests.unit.deploy.test_kubernetes import FOLDER, PAGE, manifests, pod
from tidegate.config.load import parse_sidecar

KINDS = ("Deployment", "StatefulSet", "DaemonSet", "Job", "CronJob")


def workload(kind, name, label="true"):
    own = {
        "initContainers": [{"name": "migrate", "image": "migrate"}],
        "containers": [{"name": "application", "image": "application"}],
        "volumes": [{"name": "data", "emptyDir": {}}],
        "restartPolicy": "Never" if kind.endswith("Job") else "Always",
    }
    spec = {"template": {"metadata": {"labels": {"app": name}}, "spec": own}}
    if kind == "CronJob":
        spec = {"schedule": "@daily", "jobTemplate": {"spec": spec}}
    elif kind != "Job":
        spec["selector"] = {"matchLabels": {"app": name}}
    metadata = {"name": name, "labels": {"tidegate/sidecar": label} if label else {"app": name}}
    return {
        "apiVersion": "batch/v1" if kind.endswith("Job") else "apps/v1",
        "kind": kind,
        "metadata": metadata,
        "spec": spec,
    }


LABELLED = [workload(kind, kind.lower()) for kind in KINDS]
OTHERS = [
    workload("StatefulSet", "database", label=None),
    workload("Job", "declined", label="false"),
    {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": "service", "labels": {"tidegate/sidecar": "true"}},
        "spec": {"ports": [{"port": 80}]},
    },
]


def built(folder):
    """Returns kustomize's output, by name."""
    (documented,) = blocks("yaml", PAGE, "Kustomize")
    secret = "secretGenerator: [{name: tidegate, literals: [password=example]}]\n"
    (folder / "kustomization.yaml").write_text(f"{documented}{secret}")
    (folder / "application.yaml").write_text(yaml.safe_dump_all([*LABELLED, *OTHERS]))
    shutil.copytree(FOLDER / "component", folder / "tidegate")
    done = subprocess.run([program("kustomize", "kustomize"), "build", folder], stdout=subprocess.PIPE, check=True)
    return {each["metadata"]["name"]: each for each in yaml.safe_load_all(done.stdout)}


@pytest.fixture(scope="module")
def found(tmp_path_factory):
    return built(tmp_path_factory.mktemp("kustomize"))


@pytest.mark.parametrize("before", LABELLED, ids=KINDS)
def test_labelled_workloads_get_the_charts_sidecar_first(before, found):
    def pod_of(each):
        return each["spec"].get("jobTemplate", each)["spec"]["template"]["spec"]

    (sidecar,) = pod(manifests())["initContainers"]
    names = {each["kind"]: name for name, each in found.items()}
    sources = [{"configMap": {"name": names["ConfigMap"]}}, {"secret": {"name": names["Secret"], "optional": True}}]
    own = pod_of(before)
    assert pod_of(found[before["metadata"]["name"]]) == own | {
        "initContainers": [sidecar | {"image": "registry.example/tidegate"}, *own["initContainers"]],
        "volumes": [{"name": "tidegate", "projected": {"sources": sources}}, *own["volumes"]],
    }


def test_other_objects_stay_as_they_are(found):
    assert [found[each["metadata"]["name"]] for each in OTHERS] == OTHERS


def test_probes_reach_the_documented_configuration(found):
    (text,) = (each["data"]["sidecar.yaml"] for each in found.values() if each["kind"] == "ConfigMap")
    assert str(parse_sidecar(text, "page", {}).admin.bind) == "0.0.0.0:9464"
