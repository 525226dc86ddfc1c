"""Flushes the producers of a factory that closes, in a way that Ctrl-C can interrupt."""

import logging
import math
import time
from collections.abc import Sequence, Sized
from contextlib import suppress
from importlib import import_module
from typing import Any, Final

log = logging.getLogger("tidegate.factory")

INTERRUPTED_S: Final = 3.0
"""How long records may still take once the user has pressed Ctrl-C."""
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
            while not _flush(producer, STEP_S) and time.monotonic() < deadline_s:
                pass
    finally:
        for producer in producers:
            _close(producer)


def _is_confluent(producer: object) -> bool:
    return isinstance(producer, Sized)


def _flush(producer: Any, timeout_s: float) -> bool:
    """Returns whether it holds no more records."""
    if _is_confluent(producer):
        return not producer.flush(timeout_s)
    with suppress(import_module("kafka.errors").KafkaTimeoutError):
        producer.flush(timeout_s)
        return True
    return False


def _close(producer: Any) -> None:
    if _flush(producer, 0):
        producer.__exit__(None, None, None)
    elif _is_confluent(producer):
        log.warning("a producer was closed with %d undelivered record(s)", len(producer))
        producer.purge(blocking=False)
        producer.__exit__(None, None, None)
    else:
        # kafka-python does not tell how many.
        log.warning("a producer was closed with undelivered records")
        with suppress(import_module("kafka.errors").KafkaTimeoutError):
            producer.close(0)
