"""The chart's `requireGuarantee` changes the startup probe, and nothing else."""

import pytest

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


def test_the_recipe_for_manifests_is_the_charts_probe(tmp_path):
    probe = pod(rendered(tmp_path, {"requireGuarantee": "full"}))["initContainers"][0]["startupProbe"]
    assert f"`path: {probe['httpGet']['path']}`" in PAGE.read_text()
    assert f"`failureThreshold: {probe['failureThreshold']}`" in PAGE.read_text()
