"""Charts that depend on ours, as an application's would; and our chart of 0.2.0, from which users upgrade."""

import shutil
from pathlib import Path
from typing import Final

import yaml

CHART: Final = Path(__file__).parents[2] / "deploy/kubernetes/chart"
FORMER_CHART: Final = Path(__file__).with_name("chart-0.2.0")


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
