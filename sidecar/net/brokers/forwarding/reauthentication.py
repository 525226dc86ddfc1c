"""Re-authenticates a client's broker connection before its SASL session expires (KIP-368). This is needed only if the
sidecar has logged in on behalf of the client.

1. When most of the session's lifetime has passed, the `Relay` stops forwarding new requests.
2. When the client sends its next request, the sidecar waits for the responses in flight.
3. The sidecar authenticates again, and then forwards the waiting requests.

Like the Java client, the sidecar re-authenticates only when there is a request to send. So the broker can still close
an idle connection.
"""

import asyncio
import math
from dataclasses import replace
from typing import Final

from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.net.brokers.broker_connection import BrokerConnection
from tidegate.sidecar.net.relay import Relay

TIMEOUT_MS: Final = 120_000
"""The timeout for a re-authentication. It is long, because a broker that throttles the connection reads the login late.

The client's own request timeout is shorter.
"""
_POLL_S: Final = 0.005


class Reauthentication:
    """Renews the SASL session of one client's broker connection.

    Args:
        first: the connection object that performed the first login.
    """

    def __init__(self, relay: Relay, first: BrokerConnection) -> None:
        self._relay = relay
        assert first.session is not None, "it has authenticated"
        self._session = replace(first.session, timeout_ms=TIMEOUT_MS)
        self._address, self._versions = first.address, first.versions
        self._timer: asyncio.TimerHandle | None = None
        self._responses_due_s = math.inf
        self._plan_hold()

    def cancel(self) -> None:
        """Cancels the timer for the next re-authentication. Call this when the connection has ended."""
        if self._timer is not None:
            self._timer.cancel()

    @property
    def responses_are_overdue(self) -> bool:
        """Whether `wait_for_responses` has been waiting for at least `TIMEOUT_MS`.

        The wait continues anyway, because a JoinGroup may take five minutes.
        """
        return asyncio.get_running_loop().time() >= self._responses_due_s

    async def wait_for_responses(self, connection: ClientConnection) -> None:
        """Waits until the broker has responded to all requests in flight, or the connection has ended."""
        relay = self._relay
        self._responses_due_s = asyncio.get_running_loop().time() + TIMEOUT_MS / 1000
        while not relay.broker.ended and (  # noqa: ASYNC110 - an event would slow down every response
            relay.request_left or len(connection.upstream_in_flight) + connection.relayed.count > len(relay.behind)
        ):
            await asyncio.sleep(_POLL_S)
        self._responses_due_s = math.inf

    async def authenticate(self, transport: asyncio.Transport, owner: asyncio.Protocol) -> None:
        """Repeats the SASL login on ``transport``. The asyncio protocol ``owner``, which normally uses the transport,
        receives no data during the login.

        Afterwards, the transport is given back with a call of ``owner.connection_made``.

        If the credentials now belong to another principal, ``owner`` gets a new transport to the same broker instead.

        Raises:
            BrokerUnavailable: the login has failed; the owner's ``connection_lost`` is called.
        """
        borrower = BrokerConnection(self._address, self._relay.frame_bytes_max)
        borrower.versions, borrower.session = self._versions, self._session
        borrower.on_lost = lambda _cause: owner.connection_lost(None)
        transport.set_protocol(borrower)
        borrower.connection_made(transport)
        await borrower.log_in_again()
        borrower.ensure_open()
        self._session = borrower.session
        self._plan_hold()
        borrower.hand_over(owner)

    def _plan_hold(self) -> None:
        if (delay_s := self._session.renew_after_s) is not None:
            self._timer = asyncio.get_running_loop().call_later(delay_s, self._relay.hold)
