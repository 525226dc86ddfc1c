"""Kafka's jars: downloaded once with Maven into one folder, shared by every run.

Also checks whether Java and Maven are installed.
"""

import fcntl
import hashlib
import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Sequence
from functools import cache
from pathlib import Path

from tests.support.kafka.errors import KafkaHarnessError

VERSIONS = ("4.4.0", "3.9.1")
FIXTURES = {"kafka": VERSIONS[0], "kafka_39": VERSIONS[1]}
"""Which version the cluster of a fixture runs."""
JAVA_MAJOR_MIN = 17
DOWNLOAD_TIMEOUT_S = 900
POM = """<project><modelVersion>4.0.0</modelVersion>
<groupId>tidegate.tests</groupId><artifactId>kafka</artifactId><version>1</version>
<dependencies>
{dependencies}
</dependencies></project>
"""
DEPENDENCY = "<dependency><groupId>{0}</groupId><artifactId>{1}</artifactId><version>{2}</version></dependency>"
NO_OTHERS = "<exclusions><exclusion><groupId>*</groupId><artifactId>*</artifactId></exclusion></exclusions>"
# The jars of Kafka 4 depend on no logger; without one, nodes exit without a message.
LOGGERS = {"4.4.0": ("org.apache.logging.log4j", "log4j-slf4j-impl", "2.25.5")}


def kafka_dir() -> Path:
    """Returns the folder for jars and templates: `TIDEGATE_KAFKA_DIR`, or `.kafka` at the top of the repository."""
    default = Path(__file__).resolve().parents[3] / ".kafka"
    return Path(os.environ.get("TIDEGATE_KAFKA_DIR") or default).resolve()


@cache
def missing(version: str) -> str | None:
    """Returns why this version of Kafka cannot run here; None if it can."""
    try:
        output = subprocess.run(["java", "-version"], capture_output=True, text=True, timeout=60, check=True).stderr
    except (OSError, subprocess.SubprocessError):
        return f"real Kafka needs Java {JAVA_MAJOR_MIN} or later on the PATH"
    found = re.search(r'version "(\d+)', output)
    if not found or int(found[1]) < JAVA_MAJOR_MIN:
        return f"real Kafka needs Java {JAVA_MAJOR_MIN} or later, found {output.splitlines()[0]}"
    if not _complete(kafka_dir() / f"libs-{version}", version) and shutil.which("mvn") is None:
        return f"Maven (mvn) is needed once to download Kafka {version}"
    return None


def jars(version: str) -> Path:
    """Returns the folder with all jars of a Kafka version, which are downloaded if necessary.

    Several processes may call it at once. A failed download leaves no files.

    Raises:
        KafkaHarnessError: if Maven cannot download the jars.
    """
    folder = kafka_dir()
    libs = folder / f"libs-{version}"
    if _complete(libs, version):
        return libs
    folder.mkdir(parents=True, exist_ok=True)
    with open(folder / f"libs-{version}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not _complete(libs, version):
            artifacts = [("org.apache.kafka", name, version) for name in ("kafka_2.13", "kafka-tools")]
            if version in LOGGERS:
                artifacts.append(LOGGERS[version])
            _download(libs, [DEPENDENCY.format(*artifact) for artifact in artifacts], f"Kafka {version}")
    return libs


def exactly(artifacts: Sequence[str]) -> Path:
    """Returns a folder with these jars, each `GROUP:NAME:VERSION`, without those that they depend on. As `jars`."""
    return _folder_with(artifacts, DEPENDENCY.replace("</dependency>", f"{NO_OTHERS}</dependency>"))


def with_dependencies(artifacts: Sequence[str]) -> Path:
    """Returns a folder with these jars, each `GROUP:NAME:VERSION`, and with those that they depend on. As `jars`."""
    return _folder_with(artifacts, DEPENDENCY)


def _folder_with(artifacts: Sequence[str], template: str) -> Path:
    dependencies = [template.format(*artifact.split(":")) for artifact in artifacts]
    folder = kafka_dir()
    libs = folder / f"libs-{hashlib.sha256(''.join(dependencies).encode()).hexdigest()[:12]}"
    folder.mkdir(parents=True, exist_ok=True)
    with open(libs.with_suffix(".lock"), "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not libs.exists():
            _download(libs, dependencies, ", ".join(artifacts))
    return libs


def _complete(libs: Path, version: str) -> bool:
    needed = [f"kafka-clients-{version}.jar"]
    if version in LOGGERS:
        needed.append("{1}-{2}.jar".format(*LOGGERS[version]))
    return all((libs / name).exists() for name in needed)


def _download(libs: Path, dependencies: Sequence[str], what: str) -> None:
    with tempfile.TemporaryDirectory(dir=libs.parent, prefix="download-") as name:
        scratch = Path(name)
        pom = scratch / "pom.xml"
        pom.write_text(POM.format(dependencies="\n".join(dependencies)))
        command = [
            "mvn",
            "-q",
            "-B",
            "-f",
            str(pom),
            "dependency:copy-dependencies",
            f"-DoutputDirectory={scratch}/libs",
        ]
        try:
            subprocess.run(
                command,
                check=True,
                text=True,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                timeout=DOWNLOAD_TIMEOUT_S,
            )
        except subprocess.CalledProcessError as error:
            raise KafkaHarnessError(f"Maven could not download {what}:\n{error.stdout}") from error
        except subprocess.TimeoutExpired as error:
            raise KafkaHarnessError(f"Maven took over {DOWNLOAD_TIMEOUT_S} s to download {what}") from error
        if libs.exists():
            shutil.rmtree(libs)
        os.replace(scratch / "libs", libs)
