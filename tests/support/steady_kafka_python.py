"""`python -m tests.support.steady_kafka_python BOOTSTRAP TOPIC`: `tests.support.steady_client` with kafka-python."""

import sys
import time
from functools import partial

from kafka import KafkaConsumer, KafkaProducer
from kafka.errors import KafkaConnectionError, KafkaError

from tests.support.steady_tally import CATCH_UP_S, PATIENCE_S, Tally

PACE_MS = 10


def main() -> None:
    """Produces and consumes until the end of standard input."""
    bootstrap, topic = sys.argv[1:]
    tally = Tally()
    producer = KafkaProducer(bootstrap_servers=bootstrap, enable_idempotence=True, linger_ms=1)
    consumer = KafkaConsumer(
        topic, bootstrap_servers=bootstrap, group_id=f"{topic}-group", auto_offset_reset="earliest"
    )
    # If the metadata came after its first assignment, the consumer would join again, and could hang.
    consumer.partitions_for_topic(topic)

    def take(timeout_ms: int) -> None:
        try:
            polled = consumer.poll(timeout_ms=timeout_ms)
        except KafkaConnectionError:
            # Raised while any proxy is down. Applications have to poll again (docs/reference/client-libraries.md).
            return
        for messages in polled.values():
            for message in messages:
                tally.take(message.value)

    def refuse(error: BaseException) -> None:
        tally.errors.append(f"delivery: {error!r}")

    while not tally.stop.is_set():
        acknowledge = partial(_acknowledge, tally, tally.sent)
        producer.send(topic, tally.next(), partition=0).add_callback(acknowledge).add_errback(refuse)
        take(PACE_MS)
    try:
        producer.flush(PATIENCE_S)
    except KafkaError as error:
        tally.errors.append(f"producer: {error!r}")
    deadline_s = time.monotonic() + CATCH_UP_S
    while not tally.complete and time.monotonic() < deadline_s:
        take(100)
    tally.report()
    consumer.close()
    producer.close()


def _acknowledge(tally: Tally, number: int, _: object) -> None:
    tally.acknowledged.add(number)


if __name__ == "__main__":
    main()
