"""While requests and responses are read in pieces, every request is answered once and in order."""

import asyncio
import os
from random import Random
from typing import Any, Final
from unittest.mock import patch

import pytest

from tests.unit.sidecar.net.messages import REQUESTS
from tests.unit.sidecar.net.scripts import Script, check_results, connected_for, finish
from tests.unit.sidecar.net.string_socket import whole
from tidegate.codec.pausing import Pausing
from tidegate.sidecar.core.exchanges.exchange import Request
from tidegate.sidecar.core.messages.requests import read_request
from tidegate.sidecar.net.brokers.forwarding.responses import Responses

SEEDS: Final = 2000 if os.environ.get("TIDEGATE_NIGHTLY") else 60


class Pauses:
    """Makes the sidecar read every request and response in many pieces."""

    def __init__(self, seed: int) -> None:
        self._random = Random(f"pauses {seed}")

    def some(self) -> Pausing[None]:
        for _ in range(self._random.choice((0, 0, 1, 2, 9))):
            yield

    def request(self, payload: bytes) -> Pausing[Request]:
        yield from self.some()
        return (yield from read_request(payload))


async def plays(seed: int) -> None:
    script, pauses, random = Script(seed), Pauses(seed), Random(f"turns {seed}")
    read = Responses._read

    def reads(self: Responses, *about: Any, **more: Any) -> Pausing[Any]:
        yield from pauses.some()
        return (yield from read(self, *about, **more))

    with (
        patch.object(Responses, "_read", reads),
        patch("tidegate.sidecar.net.clients.dispatcher.read_request", pauses.request),
        patch("tidegate.sidecar.net.clients.dispatcher.PAUSE_BYTES", 0),
        connected_for(script, whole) as scene,
    ):
        for step in script.steps:
            getattr(scene, step[0])(*step[1:])
            if random.random() < 0.3:
                # What comes next, comes while this is read.
                await asyncio.sleep(0)
                scene.transport.pump()
            else:
                await scene.settle()
        while script.peaceful:
            await finish(scene)
            if not scene.is_reading:
                check_results(script, scene)
                break
        scene.leaves()
        while scene.is_reading:  # noqa: ASYNC110 - it happens in this very loop
            await asyncio.sleep(0)


@pytest.mark.ci
def test_events_while_reading_in_pieces_lose_no_response() -> None:
    faults: list[dict[str, Any]] = []

    async def all_play() -> None:
        asyncio.get_running_loop().set_exception_handler(lambda _, context: faults.append(context))
        for seed in range(SEEDS):
            await plays(seed)

    with patch.dict(REQUESTS):
        # A login of old is never so long that it is read in pieces.
        del REQUESTS["raw login"]
        asyncio.run(all_play())
    assert not faults
