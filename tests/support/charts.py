"""Charts that depend on ours, as an application's would."""

import re
import shutil
from pathlib import Path
from typing import Final

import yaml

CHART: Final = Path(__file__).parents[2] / "deploy/kubernetes/chart"
RELOADING_DEPLOYMENT: Final = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: shop-orders}
spec:
  selector:
    matchLabels: &labels {app.kubernetes.io/name: orders, app.kubernetes.io/instance: shop}
  template:
    metadata:
      labels: *labels
      annotations:
        {{- include "tidegate.annotations" .Subcharts.tidegate | nindent 8 }}
    spec:
      initContainers:
        - {{- include "tidegate.container" .Subcharts.tidegate | nindent 10 }}
      containers:
        - {name: application, image: application}
      volumes:
        - {{- include "tidegate.volume" .Subcharts.tidegate | nindent 10 }}
"""
"""An application's own Deployment, whose pods reload a shared ConfigMap."""


def parent_chart(folder: Path, values: dict[str, object], *templates: str, dependency: Path | None = CHART) -> str:
    """Writes a chart with these templates, in the place of the one in ``folder``; returns its path.

    Args:
        values: those of the dependency, besides ``deployment: false``.
    """
    chart = folder / "shop"
    shutil.rmtree(chart, ignore_errors=True)
    (chart / "templates").mkdir(parents=True)
    if dependency is not None:
        shutil.copytree(dependency, chart / "charts/tidegate")
    (chart / "Chart.yaml").write_text("{apiVersion: v2, name: shop, version: 1.0.0}\n")
    (chart / "values.yaml").write_text(yaml.safe_dump({"tidegate": {"deployment": False, **values}}))
    for number, template in enumerate(templates):
        (chart / f"templates/{number}.yaml").write_text(template)
    return str(chart)


def configuration_in(pod, config_maps=()):
    """Returns the text of the file that the sidecar of a pod's template is started with, by the kubelet's rules."""
    sidecar = pod["spec"]["initContainers"][0]
    file = Path(sidecar["args"][-1])
    (mount,) = (each for each in sidecar["volumeMounts"] if each["mountPath"] == str(file.parent))
    (volume,) = (each for each in pod["spec"]["volumes"] if each["name"] == mount["name"])
    data = {each["metadata"]["name"]: each["data"] for each in config_maps}
    files = {}
    for source in volume["projected"]["sources"] if "projected" in volume else [volume]:
        if "configMap" in source:
            files |= data[source["configMap"]["name"]]
        for item in source.get("downwardAPI", {}).get("items", ()):
            (key,) = re.findall(r"^metadata\.annotations\['(.+)'\]$", item["fieldRef"]["fieldPath"])
            files[item["path"]] = pod["metadata"]["annotations"][key]
    return files[file.name]


def writable_volume(spec, folder):
    """Returns the volume that has this folder of the sidecar, by the kubelet's rules; None if it is not writable."""
    volumes = {each["name"]: each for each in spec["volumes"]}
    mounts = spec["initContainers"][0]["volumeMounts"]
    paths = {Path(each["mountPath"]): each for each in mounts}
    assert (len(volumes), len(paths)) == (len(spec["volumes"]), len(mounts)), "Kubernetes refuses duplicates"
    deepest = next((path for path in (Path(folder), *Path(folder).parents) if path in paths), None)
    if deepest is None or paths[deepest].get("readOnly"):
        return None
    name = paths[deepest]["name"]
    # A new volume has no folders but those that the kubelet creates for a `subPath`.
    created = {deepest / each.get("subPath", "") for each in mounts if each["name"] == name}
    return volumes[name] if Path(folder) in created else None


def names_everywhere(name):
    """Returns values that have this name wherever the chart takes one."""
    variables = [{"name": "NAME", "value": name}]
    return {
        "image": name,
        "env": variables,
        "application": {"name": name, "image": name, "env": variables},
        "secrets": [{"name": name, "items": [{"key": name, "path": name}]}],
        "imagePullSecrets": [name],
        "priorityClassName": name,
        "serviceAccount": {"create": True, "name": name, "annotations": {"account": name}},
        "networkPolicy": {"name": name, "kafkaNamespace": name, "monitoringNamespace": name},
    }


def names_in(deployment, account, policy):
    """Returns what has become of the release's name, and of those in `names_everywhere`."""
    pod = deployment["spec"]["template"]["spec"]
    (sidecar,) = pod["initContainers"]
    (application,) = pod["containers"]
    secret = pod["volumes"][0]["projected"]["sources"][1]["secret"]
    selectors = [
        deployment["spec"]["selector"],
        policy["spec"]["podSelector"],
        policy["spec"]["ingress"][0]["from"][0]["namespaceSelector"],
        policy["spec"]["egress"][0]["to"][0]["namespaceSelector"],
    ]
    return {
        *(each["metadata"]["name"] for each in (deployment, account, policy)),
        *(value for each in selectors for value in each["matchLabels"].values()),
        *(each["name"] for each in (application, secret, *pod["imagePullSecrets"])),
        *(each["image"] for each in (sidecar, application)),
        *(each["env"][-1]["value"] for each in (sidecar, application)),
        *secret["items"][0].values(),
        account["metadata"]["annotations"]["account"],
        pod["serviceAccountName"],
        pod["priorityClassName"],
    }
