"""Replaces all that would make two runs of a seed differ: clocks, random numbers, sockets and addresses in memory."""

import contextlib
import gc
import logging
import random
import socket
import sys
import time
import uuid
from types import SimpleNamespace
from unittest.mock import patch

from tidegate.sidecar.net.brokers.addresses import resolver
from tidegate.sidecar.net.clients.connection import Client

EPOCH_S = 1_700_000_000


@contextlib.contextmanager
def simulated(loop, seed, log_handler):
    """Gives the product the loop's clock and sockets, seeded random numbers, and this handler for its log."""
    clocks = {"monotonic": loop.time, "time": lambda: EPOCH_S + loop.time()}
    clocks |= {f"{name}_ns": lambda clock=clock: int(clock() * 1e9) for name, clock in clocks.items()}
    sockets = SimpleNamespace(**vars(socket) | {"socket": loop.socket})
    modules = [module for name, module in sys.modules.items() if name.startswith("tidegate.")]
    clients = {}

    def number_of(client):
        # The reference keeps the id from being used again.
        return clients.setdefault(id(client), (len(clients), client))[0]

    logger = logging.getLogger("tidegate")
    patches = [
        # The product has its own instances of `time` and `Random`, which a program's patches do not reach.
        *(patch.multiple(each, **clocks) for each in _globals(modules, "time", type(time))),
        *(
            patch.multiple(each, random=random.random, getrandbits=random.getrandbits)
            for each in _globals(modules, "random", random.Random)
        ),
        *(patch.object(module, "socket", sockets) for module in modules if vars(module).get("socket") is socket),
        # Only the threads are replaced, so lookups are shared and bounded as in a real process.
        patch.object(resolver, "getaddrinfo", lambda host: loop.getaddrinfo(host, 0)),
        patch.object(uuid, "uuid4", lambda: uuid.UUID(bytes=random.randbytes(16))),
        patch.object(Client, "__hash__", number_of),
        patch.multiple(logger, handlers=[log_handler], propagate=False),
    ]
    with contextlib.ExitStack() as stack:
        for each in patches:
            stack.enter_context(each)
        stack.callback(logger.setLevel, logger.level)
        logger.setLevel(logging.INFO)
        stack.callback(random.setstate, random.getstate())
        random.seed(seed)
        # The moment of a garbage collection depends on earlier seeds, and finalizers close connections.
        stack.callback(gc.collect)
        stack.callback(gc.enable)
        gc.disable()
        yield


def _globals(modules, name, kind):
    return {vars(module)[name] for module in modules if isinstance(vars(module).get(name), kind)}
