"""Runs `Loaders.java`, with the jars of the frameworks."""

import json
import os
import subprocess
from pathlib import Path

from tests.support.kafka.jars import exactly
from tests.support.kafka.java import JVM_FLAGS, TOOL_TIMEOUT_S, end_group
from tests.support.programs import program

SOURCE = Path(__file__).with_name("Loaders.java")
ARTIFACTS = (
    *(f"org.springframework.boot:spring-boot{part}:3.5.6" for part in ("", "-autoconfigure")),
    *(f"org.springframework:spring-{part}:6.2.11" for part in ("beans", "context", "core", "jcl", "messaging", "tx")),
    "org.springframework.kafka:spring-kafka:3.3.10",
    "org.springframework.retry:spring-retry:2.0.12",
    *(f"io.quarkus:quarkus-{part}:3.27.0" for part in ("core", "kafka-client")),
    *(f"io.smallrye.config:smallrye-config-{part}:3.13.4" for part in ("common", "core", "source-yaml")),
    *(f"io.smallrye.common:smallrye-common-{part}:2.13.7" for part in ("classloader", "constraint", "expression")),
    "io.smallrye.common:smallrye-common-function:2.13.7",
    *(f"io.smallrye.reactive:smallrye-reactive-messaging-{part}:4.28.0" for part in ("kafka", "provider")),
    "org.eclipse.microprofile.config:microprofile-config-api:3.1",
    "org.jboss.logging:jboss-logging:3.6.1.Final",
    "jakarta.annotation:jakarta.annotation-api:2.1.1",
    "jakarta.enterprise:jakarta.enterprise.cdi-api:4.1.0",
    "jakarta.inject:jakarta.inject-api:2.0.1",
    *(f"io.strimzi:kafka-oauth-{part}:0.17.0" for part in ("client", "common")),
    "com.nimbusds:nimbus-jose-jwt:10.0.2",
    *(f"com.fasterxml.jackson.core:jackson-{part}:2.15.3" for part in ("annotations", "core", "databind")),
    "org.apache.kafka:kafka-clients:3.8.1",
    *(f"org.slf4j:slf4j-{part}:1.7.36" for part in ("api", "nop")),
    "org.yaml:snakeyaml:2.4",
)


class Loaders:
    """One Java process for all cases; the caller must close it."""

    def __init__(self, folder: Path) -> None:
        class_path = f"{exactly(ARTIFACTS)}/*{os.pathsep}{folder}"
        command = [program("javac", "a JDK"), "-nowarn", "-proc:none", "-d", folder, "-cp", class_path, SOURCE]
        compiled = subprocess.run(command, capture_output=True, text=True, timeout=TOOL_TIMEOUT_S, check=False)
        assert compiled.returncode == 0, compiled.stderr
        self._log = folder / "log"
        with self._log.open("w") as log:
            self._process = subprocess.Popen(
                ["java", *JVM_FLAGS, "--add-opens=java.base/java.util=ALL-UNNAMED", "-cp", class_path, SOURCE.stem],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                cwd=folder,
                encoding="utf-8",
                start_new_session=True,
            )
        self.issuer = f"http://127.0.0.1:{self._response()}"

    def ask(self, **order):
        """Returns `result` or `error`."""
        print(json.dumps(order, default=str), file=self._process.stdin, flush=True)
        return self._response()

    def _response(self):
        line = self._process.stdout.readline()
        assert line, f"Java has ended: {self._log.read_text()}"
        return json.loads(line)

    def close(self) -> None:
        self._process.stdin.close()
        self._process.stdout.close()
        end_group(self._process)
