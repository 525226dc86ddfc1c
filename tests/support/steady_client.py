"""`python -m tests.support.steady_client BOOTSTRAP TOPIC [GROUP_PROTOCOL]`: a producer and consumer with librdkafka.

Further arguments `KEY=VALUE` are settings of both.

Consumes in the group `TOPIC-group`, and prints `progress N` after every hundred records. At the end of standard input
it stops producing, consumes the rest and prints a JSON object: `sent`, `acknowledged`, `consumed` (without duplicates),
`repeated` (records consumed more than once), `lost` (acknowledged, but not consumed), `out_of_order`, the `errors`
reported to the application, and `connects`: the ports to which the client connected, from its log. The other clients in
`tests.support.steady_work` do the same, but most do not report `connects`.
"""

import logging
import re
import sys
import time
from typing import Any

from confluent_kafka import Consumer as KafkaConsumer
from confluent_kafka import Producer as KafkaProducer

from tests.support.steady_tally import CATCH_UP_S, PATIENCE_S, Tally

PACE_S = 0.002
CONNECT = re.compile(r"Connecting to ipv4#[\d.]+:(\d+) ")


class Connects(logging.Handler):
    """Collects the ports in librdkafka's log lines about connections."""

    def __init__(self) -> None:
        super().__init__()
        self.ports: set[int] = set()

    def emit(self, record: logging.LogRecord) -> None:
        """Collects the port of a log line."""
        if found := CONNECT.search(record.getMessage()):
            self.ports.add(int(found[1]))


def main() -> None:
    """Produces and consumes until the end of standard input."""
    bootstrap, topic, *more = sys.argv[1:]
    protocol = [word for word in more if "=" not in word]
    settings = dict(word.split("=", 1) for word in more if "=" in word)
    tally = Tally()

    def on_delivery(error: Any, message: Any) -> None:
        if error is not None:
            tally.errors.append(f"delivery: {error}")
        else:
            tally.acknowledged.add(int(message.value()))

    connects = Connects()
    log = logging.getLogger("librdkafka")
    log.setLevel(logging.DEBUG)
    log.addHandler(connects)
    log.propagate = False
    common = {"bootstrap.servers": bootstrap, "debug": "broker", **settings}
    producer = KafkaProducer({**common, "enable.idempotence": True, "linger.ms": 1}, logger=log)
    reading = {**common, "group.id": f"{topic}-group", "auto.offset.reset": "earliest"}
    if protocol:
        reading["group.protocol"] = protocol[0]
    consumer = KafkaConsumer(reading, logger=log)
    consumer.subscribe([topic])

    def take(timeout_s: float) -> None:
        for message in consumer.consume(100, timeout_s):
            if message.error() is not None:
                tally.errors.append(f"consumer: {message.error()}")
            else:
                tally.take(message.value())

    while not tally.stop.is_set():
        producer.produce(topic, tally.next(), on_delivery=on_delivery)
        producer.poll(0)
        take(PACE_S)
    if left := producer.flush(PATIENCE_S):
        tally.errors.append(f"producer: {left} records were not sent")
    deadline_s = time.monotonic() + CATCH_UP_S
    while not tally.complete and time.monotonic() < deadline_s:
        take(0.1)
    consumer.close()
    tally.report(connects=sorted(connects.ports))


if __name__ == "__main__":
    main()
