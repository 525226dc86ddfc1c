"""The command that adds a missing package to this installation. Tidegate is in no index, so no extra can be named."""

import shlex
import sys
from pathlib import Path
from typing import Any


def install_command(package: str) -> str:
    """Returns the shell command for the installer that made this environment: pipx, `uv tool`, or else pip."""
    environment = Path(sys.prefix)
    receipt = environment / "uv-receipt.toml"
    if (environment / "pipx_metadata.json").exists():
        return shlex.join(["pipx", "inject", environment.name, package])
    if receipt.exists():
        return _uv_command(receipt, package)
    return shlex.join(["pip", "install", package])


def _uv_command(receipt: Path, package: str) -> str:
    """Repeats what was installed, because uv removes every extra and package that the command leaves out."""
    # Imported here: every sidecar imports this module.
    import tomllib

    try:
        requirements = tomllib.loads(receipt.read_text(encoding="utf-8"))["tool"]["requirements"]
        tool, *others = map(_requirement, requirements)
    except (OSError, ValueError, KeyError, TypeError):
        tool = "."
        others = []
    additions = [word for other in (*others, package) for word in ("--with", other)]
    return shlex.join(["uv", "tool", "install", *additions, tool])


def _requirement(entry: dict[str, Any]) -> str:
    name = entry["name"]
    extras = f"[{','.join(entry['extras'])}]" if "extras" in entry else ""
    for key in ("directory", "editable", "path"):
        if key in entry:
            return f"{entry[key]}{extras}"
    if "git" in entry:
        # A receipt has the revision as a query: URL?rev=v1#COMMIT.
        url, _, query = entry["git"].partition("#")[0].partition("?")
        fields = dict(field.partition("=")[::2] for field in query.split("&"))
        revision = next((f"@{fields[key]}" for key in ("rev", "tag", "branch") if key in fields), "")
        return f"{name}{extras} @ git+{url}{revision}"
    if "url" in entry:
        return f"{name}{extras} @ {entry['url']}"
    return f"{name}{extras}{entry.get('specifier', '')}"
