"""What every kind of seed has: its random numbers, its story, the sidecar, and the verdict of its oracles."""

import asyncio
import contextlib
import logging
import random
import traceback

from tests.simulation.whole.environment import simulated
from tests.support.simulated_time import STARTS_S
from tidegate.sidecar.app import App

RUN_S_MAX = 600


class Run(logging.Handler):
    """A subclass sets `_loop`, and says in `_run` what happens.

    Attributes:
        story: the time and text of faults, log lines and calls.
        errors: the log lines about unexpected exceptions.
        violations: the name of the oracle, the time and the text.
    """

    def __init__(self, seed, oracles):
        super().__init__()
        self.seed = seed
        self.story = []
        self.errors = []
        self.violations = []
        self._oracles = oracles

    def run(self):
        with simulated(self._loop, self.seed, self), asyncio.Runner(loop_factory=lambda: self._loop) as runner:
            runner.run(asyncio.wait_for(self._run(), RUN_S_MAX))
        self.violations = [(oracle.__name__, *found) for oracle in self._oracles for found in oracle(self)]
        return self

    def note(self, text):
        self.story.append((self._loop.time() - STARTS_S, text))

    def emit(self, record):
        text = f"{record.levelname} {record.name}: {record.getMessage()}"
        if record.exc_info:
            text += "\n" + "".join(traceback.format_exception(record.exc_info[1])[-4:])
        self.note(text)
        if record.exc_info or "unexpected" in text:
            self.errors.append(self.story[-1])

    def _dice(self, purpose):
        return random.Random(f"{self.seed} {purpose}")


@contextlib.asynccontextmanager
async def running_sidecar(config, context=None):
    """Yields the `App` once it is ready. Its tasks and callbacks inherit ``context``."""
    ready = asyncio.Event()
    app = App(config, lambda _line: ready.set())
    running = asyncio.create_task(app.run(), context=context)
    try:
        await ready.wait()
        yield app
    finally:
        app.stop()
        await running
