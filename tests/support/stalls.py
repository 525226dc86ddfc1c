"""A gateway at which one request of a client stalls on its way to the broker, as behind a busy network thread.

The broker gets the request in the end, even if the connection was closed meanwhile. Other connections are not delayed.
"""

import asyncio
import contextlib
import ssl
import threading
from collections.abc import Iterator, Mapping
from typing import Final, final

from tests.support.address import Address
from tests.support.gateway import Gateway
from tests.support.waiting import PATIENCE_S
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.headers import RequestHeader

STALL_S: Final = 25.0
"""Longer than an upgrade takes, and shorter than the request timeout of most clients."""
_MARKERS_S: Final = 1.0
"""A coordinator writes its markers after its response to EndTxn. Until then, records still join that transaction."""
_POLL_S: Final = 0.02


@final
class Stall:
    """The stall of one request; any thread may use it.

    Attributes:
        overtaken_by: the API whose next response to the same client ends the stall, at the worst moment: the client
            has gone on over another connection. That response waits until the broker has handled the stalled request.
        began: the request has reached the gateway.
        released: the request may go on to the broker.
        handled: the broker has responded, or closed the connection.
    """

    def __init__(self, api_key: ApiKey, overtaken_by: ApiKey | None) -> None:
        self.api_key = api_key
        self.overtaken_by = overtaken_by
        self.began = threading.Event()
        self.released = threading.Event()
        self.handled = threading.Event()

    def end(self) -> None:
        """Releases the request, and returns when the broker has handled it."""
        self.released.set()
        assert self.handled.wait(PATIENCE_S), f"no response to the stalled {self.api_key.name}"


@final
class StallingGateway(Gateway):
    """Forwards one request of a connection at a time, so it cannot serve producers with `acks=0`."""

    def __init__(self, brokers: Mapping[int, Address], tls: ssl.SSLContext | None) -> None:
        super().__init__(brokers, tls)
        self._stalls: dict[str | None, Stall] = {}

    def stall(self, client_id: str, api_key: ApiKey, *, overtaken_by: ApiKey | None = None) -> Stall:
        """Stalls the client's next request of that API."""
        self._stalls[client_id] = Stall(api_key, overtaken_by)
        return self._stalls[client_id]

    async def _forward(
        self, header: RequestHeader, request: bytes, broker: tuple[asyncio.StreamReader, asyncio.StreamWriter]
    ) -> bytes:
        stall = self._stalls.get(header.client_id)
        if stall and header.api_key == stall.api_key and not stall.began.is_set():
            stall.began.set()
            await _wait(stall.released)
            try:
                return await super()._forward(header, request, broker)
            finally:
                stall.handled.set()
        response = await super()._forward(header, request, broker)
        if stall and header.api_key == stall.overtaken_by and stall.began.is_set() and not stall.released.is_set():
            stall.released.set()
            await _wait(stall.handled)
            await asyncio.sleep(_MARKERS_S)
        return response


@contextlib.contextmanager
def stalling_gateway(brokers: Mapping[int, Address], tls: ssl.SSLContext | None = None) -> Iterator[StallingGateway]:
    """Runs a gateway to these plaintext listeners in a thread. With `tls`, its own ports have TLS."""
    gateway = StallingGateway(brokers, tls)
    with contextlib.closing(asyncio.new_event_loop()) as loop:
        loop.run_until_complete(gateway.__aenter__())
        thread = threading.Thread(target=loop.run_forever, name="gateway")
        thread.start()
        try:
            yield gateway
        finally:
            loop.call_soon_threadsafe(loop.stop)
            thread.join()
            loop.run_until_complete(gateway.__aexit__())


async def _wait(event: threading.Event) -> None:
    while not event.is_set():  # noqa: ASYNC110 - another thread sets the event
        await asyncio.sleep(_POLL_S)
