"""A real Kubernetes API server accepts what the documented command installs, the PodMonitor included."""

import json
import shlex
import subprocess
import zipfile
from collections.abc import Mapping
from pathlib import Path
from typing import Final

import pytest

from tests.support.kubernetes import api_server
from tests.support.programs import program
from tests.support.recipes import ROOT, commands

pytestmark = pytest.mark.slow

PAGE: Final = ROOT / "docs/deploy.md"
OPERATOR: Final = "github.com/prometheus-operator/prometheus-operator@v0.92.1"
DEFINITION: Final = f"{OPERATOR}/example/prometheus-operator-crd/monitoring.coreos.com_podmonitors.yaml"


NAMESPACE: Final = """
apiVersion: v1
kind: Namespace
metadata:
  name: shop
  labels: {pod-security.kubernetes.io/warn: restricted}
"""


def helm(environment: Mapping[str, str], *arguments: str) -> str:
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
    assert result.returncode == 0, result.stdout
    return result.stdout


def prepare(environment: Mapping[str, str], folder: Path) -> None:
    """Installs a namespace, and what the Prometheus Operator's source says of a PodMonitor."""
    command = [program("go", "Go"), "mod", "download", "-json", OPERATOR]
    found = json.loads(subprocess.run(command, cwd=folder, stdout=subprocess.PIPE, timeout=300, check=True).stdout)
    for name in ("chart/crds", "chart/templates"):
        (folder / name).mkdir(parents=True)
    with zipfile.ZipFile(found["Zip"]) as source:
        (folder / "chart/crds/podmonitors.yaml").write_bytes(source.read(DEFINITION))
    (folder / "chart/templates/namespace.yaml").write_text(NAMESPACE)
    (folder / "chart/Chart.yaml").write_text("{apiVersion: v2, name: cluster, version: 1.0.0}\n")
    helm(environment, "install", "cluster", str(folder / "chart"))


@pytest.mark.timeout(900)
def test_api_server_accepts_the_documented_command(tmp_path: Path) -> None:
    (documented,) = (line for line in commands(PAGE) if line.startswith("helm install "))
    _, *arguments = shlex.split(documented)
    with api_server(tmp_path) as environment:
        prepare(environment, tmp_path)
        shown = helm(environment, *arguments, "--namespace", "shop")
    assert "STATUS: deployed" in shown
    # Only the application violates the Pod Security Standard, not the sidecar.
    assert r"runAsNonRoot != true (pod or container \"application\" must" in shown
    assert r"\"tidegate\"" not in shown
