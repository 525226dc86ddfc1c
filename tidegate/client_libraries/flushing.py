"""Closes the clients of a factory so that Ctrl-C ends the program, also while the cluster does not respond."""

import logging
import math
from collections.abc import Sequence, Sized
from contextlib import suppress
from importlib import import_module
from typing import Any, Final

from tidegate.runtime.unpatched import time

log = logging.getLogger("tidegate.factory")

INTERRUPTED_S: Final = 3.0
"""How long records, or a consumer's coordinator, may still take once the user has pressed Ctrl-C."""
STEP_S: Final = 0.1


def close_producers(producers: Sequence[Any], *, interrupted: bool) -> None:
    """Delivers what the producers hold, and closes them; logs what stays undelivered.

    Args:
        producers: of confluent-kafka or kafka-python.
        interrupted: the program is ending because of Ctrl-C.
    """
    deadline_s = time.monotonic() + INTERRUPTED_S if interrupted else math.inf
    try:
        for producer in producers:
            while not flush(producer, STEP_S) and time.monotonic() < deadline_s:
                pass
    finally:
        for producer in producers:
            _close(producer)


def close_interrupted_consumer(consumer: Any) -> None:
    """Closes a consumer after Ctrl-C; as at any exception, one of kafka-python does not commit.

    One of confluent-kafka would wait for its coordinator for a whole session, and no signal ends that. Another thread
    cannot do the waiting, because it would also run the application's callbacks.
    """
    if not hasattr(consumer, "consume"):
        consumer.close(autocommit=False, timeout_ms=INTERRUPTED_S * 1000)
    elif _reaches_coordinator(consumer):
        consumer.close()
    else:
        log.warning("a consumer cannot reach its coordinator: it is not closed, and its last offsets are not committed")


def _reaches_coordinator(consumer: Any) -> bool:
    try:
        if partitions := consumer.assignment():
            consumer.committed(partitions, INTERRUPTED_S)
    except import_module("confluent_kafka").KafkaException as error:
        return bool(error.args[0].code() > 0)  # librdkafka's own codes are negative.
    return True


def is_confluent(client: object) -> bool:
    """Returns whether a producer or an admin client is of confluent-kafka."""
    return isinstance(client, Sized)


def flush(producer: Any, timeout_s: float) -> bool:
    """Returns whether the producer holds no more records."""
    if is_confluent(producer):
        return not producer.flush(timeout_s)
    with suppress(import_module("kafka.errors").KafkaTimeoutError):
        producer.flush(timeout_s)
        return True
    return False


def _close(producer: Any) -> None:
    if flush(producer, 0):
        producer.close()
    elif is_confluent(producer):
        log.warning("a producer was closed with %d undelivered record(s)", len(producer))
        producer.purge(blocking=False)
        producer.close()
    else:
        # kafka-python does not tell how many.
        log.warning("a producer was closed with undelivered records")
        # Its `close` begins with a flush, whose timeout would leave it open and sending.
        producer.flush = lambda *_, **__: None
        producer.close(0)
