"""Writes manifests.yaml from the chart: `python deploy/kubernetes/render_manifests.py`. Needs Helm.

Users of the manifests edit or patch the ConfigMap, so this Deployment mounts the ConfigMap. The chart's own Deployment
carries the configuration in an annotation instead.
"""

import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import Final

FOLDER: Final = Path(__file__).parent
_REPLACEMENTS: Final = (
    ("deployment.yaml", '"tidegate.longRunningAnnotations"', '"tidegate.annotations"'),
    ("_longrunning.tpl", '"tidegate.hookVolume"', '"tidegate.volume"'),
)
"""A file of the chart's templates, a template that the file includes, and the one to include instead."""


def manifests(helm: str = "helm") -> str:
    """Returns the content of manifests.yaml."""
    with tempfile.TemporaryDirectory() as scratch:
        chart = shutil.copytree(FOLDER / "chart", Path(scratch) / "chart")
        for name, included, replacement in _REPLACEMENTS:
            file = chart / "templates" / name
            file.write_text(file.read_text().replace(included, replacement))
        command = [helm, "template", "application", str(chart)]
        return subprocess.check_output(command, text=True, timeout=60)  # noqa: S603 - only our own arguments


if __name__ == "__main__":
    (FOLDER / "manifests.yaml").write_text(manifests())
