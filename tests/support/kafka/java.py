"""Runs Java programs with the jars of one Kafka version: nodes, console tools, and test programs.

Every process leads its own process group, so that it can be killed with its children and does not get a Ctrl-C from the
terminal.
"""

import contextlib
import hashlib
import os
import signal
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import IO

from tests.support.kafka.errors import KafkaHarnessError
from tests.support.kafka.jars import jars, kafka_dir
from tests.support.programs import program

JVM_FLAGS = ("-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", "-Xshare:auto")
# An archive of another JVM is not used; the warning about it would go to standard output.
QUIET = ("-Xlog:disable", "-Xlog:all=error:stderr")
TOOL_TIMEOUT_S = 120.0
LOG4J2 = """Configuration:
  Appenders:
    Console: {name: STDERR, target: SYSTEM_ERR, PatternLayout: {Pattern: "[%d] %p %m (%c)%n%throwable"}}
  Loggers:
    Root: {level: WARN, AppenderRef: [{ref: STDERR}]}
"""
LOG4J1 = """log4j.rootLogger=WARN, stderr
log4j.appender.stderr=org.apache.log4j.ConsoleAppender
log4j.appender.stderr.target=System.err
log4j.appender.stderr.layout=org.apache.log4j.PatternLayout
log4j.appender.stderr.layout.ConversionPattern=[%d] %p %m (%c)%n
"""


def archive_path(version: str) -> Path:
    """Returns the file with Kafka's classes, which `class_archive` writes."""
    return kafka_dir() / f"classes-{version}.jsa"


class Java:
    """Runs Java programs of one Kafka version, with log level WARN to standard error."""

    def __init__(self, version: str, folder: Path, *, more_jars: Path | None = None) -> None:
        """Downloads the jars if necessary, and writes the log configuration.

        Args:
            version: of Kafka.
            folder: for the log configuration and compiled classes.
            more_jars: a folder with jars that Kafka's nodes and tools do not need, such as those of Kafka Streams.
        """
        self.version = version
        self._jars = os.pathsep.join(f"{libs}/*" for libs in (jars(version), more_jars) if libs)
        self._folder = folder
        (folder / "log4j2.yaml").write_text(LOG4J2)
        (folder / "log4j.properties").write_text(LOG4J1)

    def start(
        self,
        main_class: str,
        *args: str,
        flags: Sequence[str] = (),
        stdin: int | IO[str] | None = subprocess.DEVNULL,
        stdout: int | IO[str] | None = subprocess.PIPE,
        stderr: int | IO[str] | None = subprocess.PIPE,
        classes: Path | None = None,
    ) -> subprocess.Popen[str]:
        """Starts a program and returns at once. The caller must stop it.

        Args:
            flags: more options of the JVM.
        """
        return subprocess.Popen(
            self._command(main_class, args, classes, flags),
            stdin=stdin,
            stdout=stdout,
            stderr=stderr,
            text=True,
            start_new_session=True,
        )

    def run(
        self,
        main_class: str,
        *args: str,
        stdin: str | None = None,
        timeout_s: float = TOOL_TIMEOUT_S,
        classes: Path | None = None,
    ) -> subprocess.CompletedProcess[str]:
        """Runs a program until it exits, with any exit code.

        Raises:
            KafkaHarnessError: if it does not exit within `timeout_s`; the message has its output.
        """
        process = self.start(main_class, *args, stdin=subprocess.PIPE, classes=classes)
        try:
            stdout, stderr = process.communicate(stdin, timeout_s)
        except subprocess.TimeoutExpired:
            end_group(process)
            stdout, stderr = process.communicate()
            raise KafkaHarnessError(f"{main_class} did not end within {timeout_s} s:\n{stdout}{stderr}") from None
        except BaseException:
            end_group(process)
            raise
        return subprocess.CompletedProcess(process.args, process.returncode, stdout, stderr)

    def compile(self, source: Path) -> tuple[str, Path]:
        """Compiles a Java file, once for each content, with the files in its folder that it uses.

        Returns:
            The main class, which is the name of the file, and the folder with its classes.

        Raises:
            KafkaHarnessError: if it does not compile.
        """
        digest = hashlib.sha256(source.read_bytes()).hexdigest()[:16]
        classes = self._folder / f"classes-{source.stem}-{digest}-{self.version}"
        if not classes.exists():
            paths = ["-d", str(classes), "-cp", self._jars, "-sourcepath", str(source.parent)]
            command = [program("javac", "a JDK"), "-nowarn", "-implicit:class", *paths, str(source)]
            compiled = subprocess.run(command, capture_output=True, text=True, timeout=TOOL_TIMEOUT_S, check=False)
            if compiled.returncode:
                raise KafkaHarnessError(f"{source.name} does not compile:\n{compiled.stderr}")
        return source.stem, classes

    def _command(self, main_class: str, args: Sequence[str], classes: Path | None, flags: Sequence[str]) -> list[str]:
        # The archive is only used if its class path comes first.
        class_path = self._jars if classes is None else f"{self._jars}{os.pathsep}{classes}"
        archive = archive_path(self.version)
        if archive.exists():
            flags = (*flags, f"-XX:SharedArchiveFile={archive}", *QUIET)
        logging = (
            f"-Dlog4j2.configurationFile={self._folder / 'log4j2.yaml'}",
            f"-Dlog4j.configuration=file:{self._folder / 'log4j.properties'}",
        )
        return ["java", *JVM_FLAGS, *flags, *logging, "-cp", class_path, main_class, *args]


def end_group(process: subprocess.Popen[str]) -> None:
    """Kills a process and its group, also if suspended, and waits for it."""
    # macOS refuses a group whose processes have all ended.
    with contextlib.suppress(ProcessLookupError, PermissionError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait(30)
