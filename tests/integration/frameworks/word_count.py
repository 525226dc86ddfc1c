"""Runs `WordCount.java`, a Kafka Streams application. As a program, this module prints the result of many restarts."""

import argparse
import subprocess
import tempfile
from collections import Counter
from contextlib import ExitStack, contextmanager
from pathlib import Path

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from tests.integration.frameworks.records import committed_records
from tests.support.kafka import KafkaCluster
from tests.support.kafka.jars import exactly
from tests.support.kafka.java import Java
from tests.support.line_program import line_program
from tests.support.sidecar import SidecarProcess
from tests.support.waiting import PATIENCE_S

LAG_MS = 700
GUARANTEES = ("at_least_once", "exactly_once_v2")
PARTITIONS = 3
COUNTS = {f"word-{number}": number for number in range(1, 21)}
WORDS = list(Counter(COUNTS).elements())
ROCKSDB = "org.rocksdb:rocksdbjni:10.1.3"


class WordCount:
    """A JVM in which applications start and restart. A new JVM would start so slowly that no broker was late."""

    def __init__(self, kafka, send, log_file):
        self._kafka, self._send, self.log_file = kafka, send, log_file

    def start(self, application):
        """Creates the input and the output topics, and runs the application for the first time, as `restart` does."""
        settings = {"bootstrap.servers": self._kafka.bootstrap}
        admin = AdminClient(settings)
        topics = [NewTopic(f"{prefix}-{application}", PARTITIONS) for prefix in ("words", "start", "restart")]
        for created in admin.create_topics(topics).values():
            created.result()
        self._kafka.wait_caught_up(effective=True)
        producer = Producer({**settings, "enable.idempotence": True})
        for number, word in enumerate(WORDS):
            producer.produce(f"words-{application}", word, str(number))
        assert producer.flush(PATIENCE_S) == 0
        return self._run(application, "start")

    def restart(self, application):
        """Runs StreamsResetter and at once the application. Returns the last count of each word, or else the error."""
        return self._run(application, "restart")

    def _run(self, application, step):
        result = self._send(application, step).result(4 * PATIENCE_S)
        if result != "ok":
            return result
        return {word.decode(): int(count) for word, count in committed_records(self._kafka, f"{step}-{application}")}


@contextmanager
def word_count(kafka, bootstrap, guarantee):
    """Yields a `WordCount` whose applications and StreamsResetter connect to `bootstrap`."""
    with tempfile.TemporaryDirectory(prefix="tidegate-streams-") as name:
        streams = exactly([f"org.apache.kafka:kafka-streams:{kafka.version}", ROCKSDB])
        java = Java(kafka.version, Path(name), more_jars=streams)
        main_class, classes = java.compile(Path(__file__).with_name("WordCount.java"))
        log_file = Path(name) / "streams.log"
        arguments = bootstrap, guarantee, str(len(WORDS)), str(int(PATIENCE_S)), str(log_file)
        # Streams keeps its state stores in the temporary folder, and unpacks RocksDB's library there.
        flags = [f"-Djava.io.tmpdir={name}"]
        process = java.start(main_class, *arguments, flags=flags, stdin=subprocess.PIPE, classes=classes)
        with line_program(process) as send:
            yield WordCount(kafka, send, log_file)


def main():
    parser = argparse.ArgumentParser(description=f"Restarts Kafka Streams beside a broker that is {LAG_MS} ms late.")
    parser.add_argument("guarantee", choices=GUARANTEES)
    parser.add_argument("--rounds", type=int, default=6)
    options = parser.parse_args()
    with KafkaCluster() as kafka, SidecarProcess(kafka.bootstrap) as sidecar, ExitStack() as stack:
        routes = {"direct": kafka.bootstrap, "sidecar": str(sidecar.bootstrap)}
        jobs = {route: stack.enter_context(word_count(kafka, routes[route], options.guarantee)) for route in routes}
        kafka.lag(LAG_MS)
        for number in range(options.rounds):
            for route, job in jobs.items():
                for step in (job.start, job.restart):
                    result = step(f"{route}-{number}")
                    outcome = "right" if result == COUNTS else result
                    print(number, route, step.__name__, outcome, flush=True)  # noqa: T201 - the result


if __name__ == "__main__":
    main()
