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
