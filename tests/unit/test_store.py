"""The store never goes back, and holds one cluster."""

import os
import signal
import threading
from itertools import pairwise
from types import SimpleNamespace
from typing import Any, cast

import pytest

from tidegate import ConsistencyContext, ConsistencyContextStore

THREADS = 8
CONTEXTS = 2000


def test_keeps_the_later_one() -> None:
    store = ConsistencyContextStore()
    assert store.read() is None
    for offset in (5, 7, 6):
        store.store_latest(ConsistencyContext("a", offset))
    assert store.read() == ConsistencyContext("a", 7)


def test_another_cluster_is_refused() -> None:
    store = ConsistencyContextStore()
    store.store_latest(ConsistencyContext("a", 5))
    with pytest.raises(ValueError, match="two clusters"):
        store.store_latest(ConsistencyContext("b", 6))
    assert store.read() == ConsistencyContext("a", 5)


@pytest.mark.parametrize("context", ["WzEsImEiLDVd", None])
def test_only_a_context_is_stored(context: Any) -> None:
    store = ConsistencyContextStore()
    with pytest.raises(TypeError, match=r"ConsistencyContext\.parse"):
        store.store_latest(context)
    assert store.read() is None


def test_threads_never_take_it_back() -> None:
    store = ConsistencyContextStore()
    store.store_latest(ConsistencyContext("a", 0))
    start = threading.Barrier(THREADS)
    seen: list[list[ConsistencyContext | None]] = [[] for _ in range(THREADS)]

    def work(number: int) -> None:
        start.wait()
        for offset in range(number, CONTEXTS, THREADS):
            store.store_latest(ConsistencyContext("a", offset))
            seen[number].append(store.read())

    threads = [threading.Thread(target=work, args=(number,)) for number in range(THREADS)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    for number, found in enumerate(seen):
        offsets = [context.offset for context in found if context is not None]
        assert all(a <= b for a, b in pairwise(offsets))
        assert all(a >= b for a, b in zip(offsets, range(number, CONTEXTS, THREADS), strict=True))
    assert store.read() == ConsistencyContext("a", CONTEXTS - 1)


class RenewedCluster:
    """A sidecar whose cluster starts from the beginning, with the same id."""

    head = 9

    def context(self, merged: ConsistencyContext | None = None) -> ConsistencyContext:
        if merged is not None and merged.offset > self.head:
            raise ValueError("never reached")
        return ConsistencyContext("a", self.head)


def test_a_cluster_made_anew_is_noticed() -> None:
    store, sidecar = ConsistencyContextStore(), RenewedCluster()
    store.add(cast("Any", sidecar))
    assert store.read() == ConsistencyContext("a", 9)
    sidecar.head = 3
    with pytest.raises(ValueError, match="never reached"):
        store.read()


def test_empty_store_tells_nothing() -> None:
    """The factory then gets as far as its first client, while the sidecar logs why it cannot reach the cluster."""
    asked = []
    ConsistencyContextStore().tell(SimpleNamespace(context=lambda **arguments: asked.append(arguments)))
    assert asked == []


class SlowSidecar:
    """Responds to no process but a forked one until it is told to."""

    def __init__(self) -> None:
        self.pid = -1
        self.asked = threading.Event()
        self.told = threading.Event()

    def context(self, merged: ConsistencyContext | None = None) -> ConsistencyContext:
        if os.getpid() == self.pid:
            self.asked.set()
            self.told.wait()
        return merged or ConsistencyContext("a", 5)


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_process_forked_during_a_read_can_read() -> None:
    store, sidecar = ConsistencyContextStore(), SlowSidecar()
    store.add(cast("Any", sidecar))
    sidecar.pid = os.getpid()
    reading = threading.Thread(target=store.read)
    reading.start()
    sidecar.asked.wait()
    child = os.fork()
    if child == 0:
        signal.alarm(10)  # instead of hanging for ever
        os._exit(store.read() != ConsistencyContext("a", 5))
    status = os.waitpid(child, 0)[1]
    sidecar.told.set()
    reading.join()
    assert status == 0
