"""Decodes and encodes messages with Kafka's Java classes: one process per Kafka version, with one request per line.

Does not use the codec. `java/Oracle.java` describes requests and responses.
"""

import json
import subprocess
from pathlib import Path
from typing import Any, NamedTuple, Self

from tests.support.kafka.java import Java, end_group

SOURCE = Path(__file__).parent / "java" / "Oracle.java"


class Seen(NamedTuple):
    """The fields that Java decoded, and the bytes that it encoded from them."""

    encoded: bytes
    value: Any


class JavaError(Exception):
    """Java rejected the bytes."""


class Oracle:
    """A running Java process; the caller must close it."""

    def __init__(self, version: str, folder: Path) -> None:
        """Compiles the program with the jars of this version and starts it."""
        self.version = version
        java = Java(version, folder)
        source = folder / SOURCE.name
        text = SOURCE.read_text()
        if version.startswith("3."):
            # Kafka 4.3 moved its record classes to another package.
            text = text.replace("common.record.internal.", "common.record.")
        source.write_text(text)
        main_class, classes = java.compile(source)
        self._log = (folder / "oracle.log").open("w")
        self._process = java.start(main_class, stdin=subprocess.PIPE, stderr=self._log, classes=classes)

    def message(self, kind: str, number: int, version: int, encoded: bytes) -> Seen | None:
        """Decodes and encodes a `request`, `response`, `request-header`, `response-header` or `metadata` record.

        Returns:
            None when this Kafka does not have this API or type in this version.

        Raises:
            JavaError: Java cannot read the bytes.
        """
        return self._seen(f"{kind} {number} {version} {encoded.hex()}")

    def records(self, encoded: bytes) -> Seen:
        """Lets Java decode batches, and encode new ones with the same records.

        Raises:
            JavaError: Java cannot read the bytes.
        """
        seen = self._seen(f"records {encoded.hex()}")
        assert seen is not None
        return seen

    def versions(self, api_key: int) -> range:
        """The versions of an API that this Kafka release supports."""
        response = self._ask(f"versions {api_key}")
        if response == "none":
            return range(0)
        first, last = map(int, response.split())
        return range(first, last + 1)

    def control_types(self) -> dict[str, int]:
        """The number of each constant of Kafka's ControlRecordType."""
        return json.loads(self._ask("control-types"))

    def _seen(self, order: str) -> Seen | None:
        outcome, _, rest = self._ask(order).partition(" ")
        if outcome == "none":
            return None
        if outcome != "ok":
            raise JavaError(rest)
        encoded, _, value = rest.partition(" ")
        return Seen(bytes.fromhex(encoded), json.loads(value))

    def _ask(self, order: str) -> str:
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._process.stdin.write(f"{order}\n")
        self._process.stdin.flush()
        response = self._process.stdout.readline()
        if not response.endswith("\n"):
            raise AssertionError(f"the oracle ended: {Path(self._log.name).read_text()}")
        return response.rstrip("\n")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for stream in (self._process.stdin, self._process.stdout):
            assert stream is not None
            stream.close()
        end_group(self._process)
        self._log.close()
