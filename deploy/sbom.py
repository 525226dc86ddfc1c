"""Writes the software bill of materials of a lock file, as CycloneDX JSON: `python deploy/sbom.py FILE.lock`.

A lock file has all that is installed besides Python itself, with the hashes that pip checks. `make sbom` writes two
documents: for the sidecar, and for the backend.
"""

import json
import re
import sys
import tomllib
from pathlib import Path
from typing import Any, Final

ROOT: Final = Path(__file__).parents[1]
_ENTRY: Final = re.compile(r"^(?P<name>[\w.-]+)==(?P<version>[\w.+!-]+)(?P<rest>.*(?:\n[ #].*)*)", re.MULTILINE)
"""A package, with the indented lines below it: hashes, and in comments what requires it."""
_HASH: Final = re.compile(r"--hash=sha256:([0-9a-f]{64})")
_REQUIRED_BY: Final = re.compile(r"^ +# (?:via| ) +(.+)$", re.MULTILINE)
"""The name of another package, or `-r FILE` for what we require ourselves."""


def bill_of_materials(lock: str, project: dict[str, Any]) -> dict[str, Any]:
    """Returns the document for the text of a lock file and the `project` table of pyproject.toml."""
    own = _purl(project["name"], project["version"])
    # A package may have another version on some systems.
    found = {_purl(entry["name"], entry["version"]): entry for entry in _ENTRY.finditer(lock)}
    requires: dict[str, list[str]] = {own: [], **{purl: [] for purl in found}}
    for purl, entry in found.items():
        for name in _REQUIRED_BY.findall(entry["rest"]):
            for parent in [other for other in found if found[other]["name"] == name] or [own]:
                requires[parent].append(purl)
    return {
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "version": 1,
        "metadata": {
            "component": {
                "type": "application",
                "bom-ref": own,
                "name": project["name"],
                "version": project["version"],
                "licenses": [{"license": {"id": project["license"]}}],
                "purl": own,
            }
        },
        "components": [
            {
                "type": "library",
                "bom-ref": purl,
                "name": entry["name"],
                "version": entry["version"],
                "purl": purl,
                "externalReferences": [
                    {
                        "type": "distribution",
                        "url": f"https://pypi.org/project/{entry['name']}/{entry['version']}/",
                        "hashes": [{"alg": "SHA-256", "content": each} for each in _HASH.findall(entry["rest"])],
                    }
                ],
            }
            for purl, entry in found.items()
        ],
        "dependencies": [{"ref": purl, "dependsOn": sorted(set(needed))} for purl, needed in requires.items()],
    }


def _purl(name: str, version: str) -> str:
    return f"pkg:pypi/{name}@{version}"


if __name__ == "__main__":
    own_project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    json.dump(bill_of_materials(Path(sys.argv[1]).read_text(), own_project), sys.stdout, indent=2)
