"""Every command in the README and docs/ is one that its program accepts. A new program needs a check here.

What the commands do is tested with real programs: tests/integration/pages/test_commands.py
and the other tests named below.
"""

import os
import re
import shlex
import subprocess
import tomllib
from collections.abc import Callable
from pathlib import Path
from typing import Final

import click
import pytest

from tests.support.programs import program
from tests.support.recipes import MANUAL, PAGES_WITH_KAFKA, ROOT, commands
from tidegate.cli.group import tidegate

PAGES: Final = [str(page.relative_to(ROOT)) for page in MANUAL]
FOLLOWED: Final = {
    *PAGES_WITH_KAFKA,
    "docs/reference/python.md",  # tests/integration/pages/test_python_page.py
    "docs/security.md",  # tests/integration/security/test_sidecar_acls.py
    "docs/getting-started.md",  # its recipes: tests/integration/pages/test_recipes.py
    "docs/walkthrough.md",  # tests/integration/pages/test_walkthrough.py
}
"""Pages whose commands for Kafka and HTTP are run."""
LINES: Final = [
    # kubectl is slow to start.
    pytest.param(page, line, id=f"{page}: {line}", marks=[pytest.mark.ci] if line.startswith("kubectl ") else [])
    for page in PAGES
    for line in commands(ROOT / page)
]
EXTRAS: Final = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["optional-dependencies"].keys()


def parsed_by_tidegate(_: str, arguments: list[str]) -> None:
    """The command accepts its arguments, apart from variables; it does not run."""
    with click.Context(tidegate) as context:
        name, command, rest = tidegate.resolve_command(context, [word for word in arguments if word[0] != "$"])
        assert command is not None
        command.make_context(name, rest, parent=context)


def known_to_make(_: str, arguments: list[str]) -> None:
    subprocess.run([program("make", "make"), "-n", *arguments], cwd=ROOT, stdout=subprocess.DEVNULL, check=True)


def parsed_by_compose(_: str, arguments: list[str]) -> None:
    """With `--help`, Docker Compose needs no engine, but rejects options that it does not know."""
    compose, subcommand, *rest = arguments
    assert compose == "compose"
    # At the end, `run` would pass `--help` to a container. In any case, the user's engine must stay out of reach.
    command = [program("docker-compose", "Docker Compose 2 or later"), subcommand, "--help", *rest]
    environment = {**os.environ, "DOCKER_HOST": f"unix://{Path.cwd()}/no-engine"}
    subprocess.run(command, cwd=ROOT, env=environment, stdout=subprocess.DEVNULL, check=True)


def installs_an_extra(_: str, arguments: list[str]) -> None:
    """tests/unit/deploy/test_wheel.py installs the package."""
    assert arguments in (["install", "."], *(["install", f".[{extra}]"] for extra in EXTRAS))


def installs_a_tool(page: str, arguments: list[str]) -> None:
    assert arguments[0] == "tool"
    installs_an_extra(page, arguments[1:])


def is_followed(page: str, _: list[str]) -> None:
    assert page in FOLLOWED


def is_run_by_helm(_: str, arguments: list[str]) -> None:
    """tests/integration/deploy/test_kubernetes.py runs these."""
    assert arguments[0] in ("install", "history", "rollback")


def parsed_by_kubectl(_: str, arguments: list[str]) -> None:
    """With `--help`, kubectl needs no cluster, but rejects commands and options that it does not know."""
    command = [program("kubectl", "kubectl"), *arguments, "--help"]
    subprocess.run(command, env={**os.environ, "KUBECONFIG": os.devnull}, stdout=subprocess.DEVNULL, check=True)


def names_a_path(_: str, arguments: list[str]) -> None:
    assert all((ROOT / path).exists() for path in arguments)


def makes_a_venv(_: str, arguments: list[str]) -> None:
    assert arguments[:-1] == ["-m", "venv"]


def needs_no_check(_page: str, _arguments: list[str]) -> None:
    pass


CHECKS: Final[dict[str, Callable[[str, list[str]], None]]] = {
    "tidegate": parsed_by_tidegate,
    "make": known_to_make,
    "docker": parsed_by_compose,
    "pip": installs_an_extra,
    "pipx": installs_an_extra,
    "uv": installs_a_tool,
    "helm": is_run_by_helm,
    "kubectl": parsed_by_kubectl,
    ".venv/bin/pytest": names_a_path,
    "kafka-topics.sh": is_followed,
    "kafka-acls.sh": is_followed,
    "curl": is_followed,
    "python": is_followed,
    "tail": is_followed,
    "kill": is_followed,
    "cd": names_a_path,
    "python3": makes_a_venv,
    **dict.fromkeys((".", "cp", "echo", "grep", "mv", "terraform", "./application"), needs_no_check),
}


def programs(line: str) -> list[list[str]]:
    """Returns the words of each program in a line, without variables before it and the `$()` around it."""
    plain = re.sub(r"^\w+=\$\((.*?)\)", r"\1", line.removesuffix(" &"))
    return [shlex.split(re.sub(r"^\w+=\S+ ", "", part), comments=True) for part in re.split(r" \| | && ", plain)]


@pytest.mark.parametrize(("page", "line"), LINES)
def test_program_accepts_the_documented_command(
    page: str, line: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("sidecar.yaml").touch()
    for name, *arguments in programs(line):
        CHECKS[name](page, arguments)


def test_extras_in_the_prose_exist() -> None:
    named = {extra for page in PAGES for extra in re.findall(r"'\.\[(.+?)\]'", (ROOT / page).read_text())}
    assert {"msk", "kerberos"} <= named <= EXTRAS


def test_package_file_is_installed_by_its_path() -> None:
    """Debian 12's pipx takes a file name without a folder for a package's name, and asks the package index for it."""
    texts = [file.read_text() for file in (*MANUAL, ROOT / "Makefile")]
    files = [file for text in texts for file in re.findall(r"(?:install|--from)\b[^`\n]*?(\S+\.(?:whl|tar\.gz))", text)]
    assert files
    assert [file for file in files if "/" not in file] == []
