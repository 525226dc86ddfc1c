"""The sidecar serves a secured cluster with the arguments and files that the chart gives its container."""

import subprocess
import sys

import pytest

from tests.integration.secured_clients import round_trip
from tests.support.certificates import Authority
from tests.support.charts import configuration_in
from tests.support.kafka.ports import HOST, free_ports
from tests.unit.deploy.manifests import FOLDER, helm, manifests, pod
from tidegate.config.load import load_sidecar


@pytest.mark.kafka
def test_values_for_strimzi_serve_a_cluster_with_mutual_tls(kafka, tmp_path, topic_name):
    user = kafka.authority.sign("tidegate")
    # Strimzi has begun to replace the CA's key, and the brokers still have certificates of the former CA.
    authorities = {"ca.crt": Authority(tmp_path, "new").ca_file, "ca-2027-01-31T08-00-00Z.crt": kafka.authority.ca_file}
    secrets = {
        "my-cluster-cluster-ca-cert": authorities,
        "orders": {
            "ca.crt": Authority(tmp_path, "clients").ca_file,
            "user.crt": user.cert_file,
            "user.key": user.key_file,
        },
    }
    port, admin, *nodes = free_ports(5)
    here = (
        f"config.cluster.bootstrap_servers={{{kafka.tls_bootstrap}}},config.admin.bind={HOST}:{admin},"
        f"config.listeners[0].bind={HOST}:{port},config.listeners[0].node_ports={nodes[0]}-{nodes[-1]}"
    )
    rendered = helm("template", "orders", "chart", "-f", str(FOLDER / "strimzi.yaml"), "--set", here)
    (mount,) = pod(manifests(rendered))["initContainers"][0]["volumeMounts"]
    found = manifests(rendered.replace(mount["mountPath"], str(tmp_path)))
    (container,), (volume,) = pod(found)["initContainers"], pod(found)["volumes"]
    assert volume["name"] == mount["name"]
    _, *mounted = volume["projected"]["sources"]
    (tmp_path / "sidecar.yaml").write_text(configuration_in(found["Deployment"]["spec"]["template"]))
    for secret in (source["secret"] for source in mounted):
        for item in secret.get("items") or [{"key": key, "path": key} for key in secrets[secret["name"]]]:
            (tmp_path / item["path"]).symlink_to(secrets[secret["name"]][item["key"]])
    pattern = load_sidecar(tmp_path / "sidecar.yaml").cluster.security.ssl.ca_file
    assert {file.name: file.readlink() for file in tmp_path.glob(pattern.name)} == authorities

    command = [sys.executable, "-m", "tidegate", *container["args"]]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as sidecar:
        try:
            assert any(line.startswith("tidegate ready") for line in sidecar.stderr)
            round_trip(f"{HOST}:{port}", {}, topic_name)
        finally:
            sidecar.kill()
