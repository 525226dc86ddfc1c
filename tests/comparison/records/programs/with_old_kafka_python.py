"""The program of kafka-python 2, see `records/libraries.py`. It only produces, with the default client id."""

import importlib
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Final

from tests.comparison.records.programs.orders import Client, obey
from tests.support.kafka.jars import kafka_dir

REQUIREMENT: Final = "kafka-python==2.0.2"


def install() -> str:
    """Returns a folder with the old release, which cannot share an environment with the current release."""
    folder = kafka_dir() / REQUIREMENT
    if not folder.exists():
        scratch = Path(tempfile.mkdtemp(dir=kafka_dir()))
        pip = (sys.executable, "-m", "pip", "install", "--no-deps", "--target", scratch, REQUIREMENT)
        subprocess.run(pip, check=True, stdin=subprocess.DEVNULL, stdout=sys.stderr)
        scratch.rename(folder)
    return str(folder)


class Producer:
    """See `orders.Producer`. It has neither idempotence nor transactions."""

    def __init__(self, client: Client) -> None:
        self._client = client
        kafka = importlib.import_module("kafka")
        self._producer = kafka.KafkaProducer(bootstrap_servers=client.bootstrap, linger_ms=10)

    def send(self, number: int, value: bytes) -> None:
        written = self._producer.send(self._client.topic_of(number), value)
        written.add_callback(lambda _: self._client.settle(number)).add_errback(self._client.settle, number)

    def close(self) -> None:
        self._producer.close()


def unsupported(_client: Client) -> None:
    raise NotImplementedError


if __name__ == "__main__":
    sys.path.insert(0, install())
    obey(Producer, unsupported, unsupported, unsupported)
