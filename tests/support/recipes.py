"""The examples on pages of the documentation, by default those of docs/getting-started.md."""

import os
import re
import shlex
import subprocess
import sys
from pathlib import Path
from typing import Final

from tests.support.kafka import KafkaCluster
from tests.support.kafka.jars import jars

ROOT: Final = Path(__file__).parents[2]
PAGE: Final = ROOT / "docs/getting-started.md"
MANUAL: Final = (ROOT / "README.md", *sorted(ROOT.glob("docs/**/*.md")), ROOT / "deploy/kubernetes/README.md")
TOOLS: Final = {"kafka-topics.sh": "TopicCommand", "kafka-acls.sh": "AclCommand"}


def section(page: Path, heading: str | None) -> str:
    """Returns the text under a heading, with its subsections; without a heading, the whole page."""
    text = page.read_text(encoding="utf-8")
    if heading is None:
        return text
    (level,) = re.findall(rf"^(##+) {re.escape(heading)}$", text, re.MULTILINE)
    rest = text.partition(f"\n{level} {heading}\n")[2]
    # One "#" is the title of the page, or a comment in an example.
    return re.split(rf"^#{{2,{len(level)}}} ", rest, flags=re.MULTILINE)[0]


def blocks(language: str, page: Path = PAGE, heading: str | None = None) -> list[str]:
    """Returns the code blocks in a language."""
    return re.findall(rf"^ *```{language}\n(.*?)^ *```", section(page, heading), flags=re.MULTILINE | re.DOTALL)


def commands(page: Path, heading: str | None = None) -> list[str]:
    """Returns the lines that a reader types into a shell: scripts, and what follows the prompt of a console."""
    typed = [line.strip() for block in blocks("sh", page, heading) for line in block.splitlines()]
    shown = [line for block in blocks("console", page, heading) for line in block.splitlines()]
    typed += [line[2:] for line in shown if line.startswith("$ ")]
    return [line for line in typed if shlex.split(line, comments=True)]


def run_in_shell(lines: str, kafka: KafkaCluster, folder: Path) -> str:
    """Runs lines of a page, with Kafka's tools and Tidegate's command; returns what they print."""
    for name, tool in TOOLS.items():
        command = f'exec java -cp "{jars(kafka.version)}/*" org.apache.kafka.tools.{tool} "$@"'
        (folder / name).write_text(f"#!/bin/sh\n{command}\n")
        (folder / name).chmod(0o755)
    path = os.pathsep.join([str(folder), str(Path(sys.executable).parent), os.environ["PATH"]])
    done = subprocess.run(
        ["sh", "-ec", lines],
        env={**os.environ, "PATH": path},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


PAGES_WITH_KAFKA = {"README.md": None, "docs/reference/commands.md": None}
"""The pages whose commands are run on real Kafka, each with its section if only that section is followed."""
