"""The kustomization of the manual adds the chart's sidecar to labelled workloads, and changes nothing else."""

import pytest
import yaml

from tests.support.charts import CHART
from tests.unit.deploy.manifests import JOB_TEXTS, KINDS, LABELLED, OTHERS, built, helm, manifests, pod
from tidegate.config.load import parse_sidecar


@pytest.fixture(scope="module")
def found(tmp_path_factory):
    return built(tmp_path_factory.mktemp("kustomize"))


@pytest.mark.ci
@pytest.mark.parametrize("before", LABELLED, ids=KINDS)
def test_labelled_workloads_get_the_charts_sidecar_first(before, found):
    def pod_of(each):
        return each["spec"].get("jobTemplate", each)["spec"]["template"]["spec"]

    (sidecar,) = pod(manifests(helm("template", "shop", str(CHART))))["initContainers"]
    if before["kind"].endswith("Job"):
        sidecar = yaml.safe_load(JOB_TEXTS[0]["container"])
    names = {each["kind"]: name for name, each in found.items()}
    sources = [{"configMap": {"name": names["ConfigMap"]}}, {"secret": {"name": names["Secret"], "optional": True}}]
    own = pod_of(before)
    assert pod_of(found[before["metadata"]["name"]]) == own | {
        "initContainers": [sidecar | {"image": "registry.example/tidegate:0.19.2"}, *own["initContainers"]],
        "volumes": [{"name": "tidegate", "projected": {"sources": sources}}, *own["volumes"]],
    }


def test_other_objects_stay_as_they_are(found):
    assert [found[each["metadata"]["name"]] for each in OTHERS] == OTHERS


def test_probes_reach_the_documented_configuration(found):
    (text,) = (each["data"]["sidecar.yaml"] for each in found.values() if each["kind"] == "ConfigMap")
    assert str(parse_sidecar(text, "pod", {}).admin.bind) == "[::]:9464"
