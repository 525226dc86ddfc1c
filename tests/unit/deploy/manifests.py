"""Renders the Kubernetes manifests, with Helm or Kustomize."""

import json
import shutil
import subprocess
from pathlib import Path
from typing import Any, Final

import yaml

from tests.support.charts import CHART, configuration_in
from tests.support.programs import program
from tests.support.recipes import blocks
from tidegate.config.load import parse_sidecar
from tidegate.config.sidecar import SidecarConfig

FOLDER: Final = Path(__file__).parents[3] / "deploy/kubernetes"
PAGE: Final = FOLDER.parents[1] / "deploy/kubernetes/README.md"
DEPLOYMENT_EXAMPLE, JOB_EXAMPLE, HOOK_EXAMPLE = blocks("gotemplate", PAGE)
DEPENDENCIES_EXAMPLE, _VALUES = blocks("yaml", PAGE, "In your own chart")
VALUES_EXAMPLE: Final = yaml.safe_load(_VALUES)["tidegate"]
JOB_TEXTS: Final = yaml.safe_load(Path(__file__).with_name("job_texts.yaml").read_text())
"""What the templates for a Job render, for the default values and for others."""
VERSIONS: Final = ("1.29", "1.37")
"""The first Kubernetes with native sidecars, and the latest one whose schema is known."""


def helm(*arguments: str) -> str:
    command = [program("helm", "Helm"), *arguments]
    result = subprocess.run(command, cwd=FOLDER, capture_output=True, text=True, timeout=60, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def manifests(text: str | None = None) -> dict[str, Any]:
    documents = yaml.safe_load_all(text or (FOLDER / "manifests.yaml").read_text())
    return {document["kind"]: document for document in documents if document}


def configuration_text(found: dict[str, Any]) -> str:
    return configuration_in(found["Deployment"]["spec"]["template"], [found["ConfigMap"]])


def configured(found: dict[str, Any]) -> SidecarConfig:
    """Returns the configuration of the Deployment's sidecar."""
    return parse_sidecar(configuration_text(found), "chart", {})


def rendered(folder, values, *options, chart=CHART):
    (folder / "values.json").write_text(json.dumps(values))
    return manifests(helm("template", "shop", str(chart), "-f", str(folder / "values.json"), *options))


def notes(folder, values):
    """Returns the chart's notes. `helm template` omits notes, so a copy of the chart has them in a manifest."""
    chart = shutil.copytree(CHART, folder / "chart")
    (chart / "templates" / "shown.yaml").write_text(
        'kind: Notes\ntext: {{ include (print .Template.BasePath "/NOTES.txt") . | quote }}'
    )
    return rendered(folder, values, chart=chart)["Notes"]["text"]


def pod(found: dict[str, Any]) -> Any:
    return found["Deployment"]["spec"]["template"]["spec"]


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
