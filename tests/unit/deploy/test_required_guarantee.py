"""The chart's `requireGuarantee` changes the startup probe, and nothing else."""

import re

import pytest
import yaml

from tests.unit.deploy.manifests import PAGE, pod, rendered

pytestmark = pytest.mark.ci


@pytest.mark.parametrize("requires_kafka", [False, True])
@pytest.mark.parametrize("required", ["full", "Degraded"])
def test_only_the_startup_probe_changes(required, requires_kafka, tmp_path):
    expected = rendered(tmp_path, {"requireKafka": requires_kafka})
    probe = pod(expected)["initContainers"][0]["startupProbe"]
    probe["httpGet"]["path"] = f"/readyz?require_guarantee={required.lower()}"
    probe["failureThreshold"] = 3600 // probe["periodSeconds"]
    assert rendered(tmp_path, {"requireKafka": requires_kafka, "requireGuarantee": required}) == expected


@pytest.mark.parametrize("unset", [None, False])
def test_no_value_changes_nothing(unset, tmp_path):
    assert rendered(tmp_path, {"requireGuarantee": unset}) == rendered(tmp_path, {})


@pytest.mark.parametrize("wrong", ["none", "ful", True])
def test_another_value_is_refused(wrong, tmp_path):
    with pytest.raises(AssertionError, match="requireGuarantee must be full or degraded"):
        rendered(tmp_path, {"requireGuarantee": wrong})


@pytest.mark.parametrize("file", ["manifests.yaml", "component/workload.yaml", "component/cronjob.yaml"])
def test_the_recipe_for_manifests_is_the_charts_probe(file, tmp_path):
    """Pastes the page's text into the file. In a flow mapping, a `?` needs quotes."""
    ((path, threshold),) = re.findall(r"set `(path: .*?)` and `(failureThreshold: .*?)`", PAGE.read_text())
    lines = (PAGE.parent / file).read_text().partition("startupProbe:\n")[2].splitlines()[:4]
    edited = "\n".join(lines).replace("path: /livez", path).replace("failureThreshold: 120", threshold)
    probe = pod(rendered(tmp_path, {"requireGuarantee": "full"}))["initContainers"][0]["startupProbe"]
    assert yaml.safe_load(edited) == probe
