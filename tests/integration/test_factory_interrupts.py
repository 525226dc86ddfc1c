"""Ctrl-C ends a program whose factory cannot deliver its records."""

import subprocess
import sys

import pytest

from tests.support.waiting import PATIENCE_S

PROGRAM = """
import signal, sys, tidegate, tidegate.flushing
from confluent_kafka.admin import NewTopic
from tidegate.testing.embedded_kafka import EmbeddedKafka

library, when = sys.argv[1:]
tidegate.flushing.INTERRUPTED_S = 0.1
signal.signal(signal.SIGALRM, signal.default_int_handler)
cluster = EmbeddedKafka()
with tidegate.Factory(tidegate.ConsistencyContextStore(), cluster.bootstrap) as factory:
    factory.admin().create_topics([NewTopic("orders", 1)])["orders"].result()
    if library == "kafka-python":
        producer = factory.producer({"enable_idempotence": False}, library=library)
        producer.partitions_for("orders")
        send = producer.send
    else:
        send = factory.producer().produce
    cluster.close()
    send("orders", b"record")
    if when == "in the block":
        raise KeyboardInterrupt
    signal.setitimer(signal.ITIMER_REAL, 0.3)
"""


@pytest.mark.parametrize(
    ("library", "when", "said"),
    [
        ("confluent-kafka", "in the block", "1 undelivered record"),
        ("confluent-kafka", "in the flush", "1 undelivered record"),
        ("kafka-python", "in the block", "undelivered records"),
    ],
)
def test_ctrl_c_ends_the_program_and_says_what_was_not_delivered(library, when, said):
    command = [sys.executable, "-c", PROGRAM, library, when]
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S, check=False)
    assert f"a producer was closed with {said}" in done.stderr
    assert done.returncode == -2, done.stderr
