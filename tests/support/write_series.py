"""Sidecars for a change that stands alone, and for one at the end of a series, where its use has to wait instead."""

import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import count

from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource

from tests.support import raw_topics
from tests.support.change_then_use import TIMEOUT_S, Access, results
from tests.support.raw_client import PlainLogin
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_admin import SidecarAdmin
from tests.support.workload.spread import login_settings

ROUNDS = int(os.environ.get("TIDEGATE_ROUNDS") or (50 if os.environ.get("TIDEGATE_NIGHTLY") else 2))
LAG_MS = 600
ALONE, AUTO, ON_USE = "alone", "auto", "on_use"
_WRITE_INTERVAL_S = 0.3
"""Well within the pause of one second that ends the bulk job of Java's admin client."""


@contextmanager
def sidecar_of_alice(kafka, folder, consistency=None):
    """Yields a new sidecar for the SASL listeners, with default settings; a failure shows the end of its log."""
    settings = {**login_settings(PlainLogin.of("alice"), folder), "consistency": consistency or {}}
    with SidecarProcess(kafka.sasl_bootstrap, settings=settings) as sidecar:
        try:
            yield sidecar
        except Exception as error:
            error.add_note(sidecar.log_tail())
            raise


@contextmanager
def sidecar_with(mode, kafka, folder, topic):
    """Yields the access through a new sidecar, and that sidecar; the last broker lags by then.

    With `AUTO`, the admin clients of that access belong to a series whose writes are no longer held.
    """
    with sidecar_of_alice(kafka, folder, {"write_barrier": ON_USE} if mode == ON_USE else {}) as sidecar:
        writer = None if mode == ALONE else "bulk-job"
        at = Access(sidecar.nodes, kafka.lagging_broker, writer=writer, poses_as_java=mode == AUTO)
        kafka.lag(LAG_MS)
        if mode != ALONE:
            topic = _write_until_not_held(kafka, sidecar, at, topic)
        with _going_on(at, topic, is_needed=mode == AUTO):
            yield at, sidecar


def _write_until_not_held(kafka, sidecar, at, prefix):
    """Creates topics until one is acknowledged while the late broker lacks it and was not given up; returns it."""
    admin, metrics, end_s = at.admin(), SidecarAdmin(sidecar.admin), time.monotonic() + TIMEOUT_S
    for topic in (f"{prefix}-series-{number}" for number in count()):
        given_up = metrics.metric("tidegate_write_barrier_given_up_total", cause="late")
        admin.create_topics([at.topic(topic)])[topic].result(TIMEOUT_S)
        is_missing = raw_topics.partition(kafka.brokers[at.late], topic) is None
        if is_missing and metrics.metric("tidegate_write_barrier_given_up_total", cause="late") == given_up:
            break
        assert time.monotonic() < end_s, f"the writes of a series are still held\n{sidecar.log_tail()}"
    return topic


def write_until_bulk(sidecar, write):
    """Calls `write` with one number after the other, until the barrier no longer holds it.

    The writer must have the software name of Java.
    """
    metrics, end_s = SidecarAdmin(sidecar.admin), time.monotonic() + TIMEOUT_S
    for number in count():
        early = metrics.metric("tidegate_write_barrier_given_up_total", cause="client_limit")
        write(number)
        if metrics.metric("tidegate_write_barrier_given_up_total", cause="client_limit") > early:
            return
        assert time.monotonic() < end_s, f"the writes of a series are still held\n{sidecar.log_tail()}"


def change_retention(admin, topic, number):
    """Sets a config of the topic to a value that differs for each number."""
    change = ConfigEntry("retention.ms", str(3_600_000 + number), incremental_operation=AlterConfigOpType.SET)
    results(admin.incremental_alter_configs([ConfigResource("topic", topic, incremental_configs=[change])]))


def in_batches(size):
    """Divides the rounds, for those that share one fault; returns a range of their numbers for each batch."""
    return [range(first, min(first + size, ROUNDS)) for first in range(0, ROUNDS, size)]


@contextmanager
def _going_on(at, topic, *, is_needed):
    """Changes a config of the topic now and then, so that the series does not end between two cases."""
    has_ended = threading.Event()

    def write():
        admin, numbers = at.admin(), count()
        while is_needed and not has_ended.wait(_WRITE_INTERVAL_S):
            change_retention(admin, topic, next(numbers))

    with ThreadPoolExecutor(1) as pool:
        writing = pool.submit(write)
        try:
            yield
        finally:
            has_ended.set()
        writing.result()
