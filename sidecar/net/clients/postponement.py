"""The changes that a close of ours has to wait for, and the time limit of that wait.

After a close, a client repeats its request on a new connection, and goes on. The first copy may still reach the broker
later: an old EndTxn then commits the next transaction, and an old DeleteTopics deletes the next topic of that name.

`sidecar.core.sessions.apis` says which requests are changes, and `sidecar.core.exchanges.lifecycle` which closes wait.
"""

import asyncio
from collections.abc import Callable
from typing import Final

from tidegate.sidecar.core.exchanges.exchange import READY, Exchange
from tidegate.sidecar.core.exchanges.lifecycle import Event
from tidegate.sidecar.core.sessions.apis import is_change
from tidegate.sidecar.net.interfaces import ClientHandle
from tidegate.sidecar.net.tcp import has_left

POSTPONE_S: Final = 120.0
"""How long a close or an upgrade waits for brokers: longer than clients' default request timeouts."""
_CHECK_S: Final = 0.25


def unanswered_change(client: ClientHandle) -> Exchange | None:
    """Returns the oldest change that is wholly forwarded, that the broker has not answered, and the client awaits."""
    relay = client.relay
    if relay.broker.ended or not _awaits_responses(client):
        return None
    client.connection.track_all_exchanges()
    forwarded = client.connection.upstream_in_flight
    if relay.request_left:
        # A broker discards an incomplete request, and the requests behind that request have not been written.
        # With `acks=0`, the incomplete request may have no exchange.
        unwritten = len(relay.behind) + (not client.sent_acks_zero)
        forwarded = forwarded[: max(0, len(forwarded) - unwritten)]
    return next((each for each in forwarded if is_change(each.request.api_key)), None)


def unacknowledged_change(client: ClientHandle) -> Exchange | None:
    """Returns the oldest change that the client would repeat after a close.

    That includes a change whose response waits behind an earlier request. The write barrier's responses do not count,
    because a close delivers them first.
    """
    for each in client.connection.exchanges:
        if each.state is READY and is_change(each.request.api_key) and _awaits_responses(client):
            return each
    return unanswered_change(client)


def _awaits_responses(client: ClientHandle) -> bool:
    if client.closing() or client.gets_no_responses or not client.connection.in_flight:
        return False
    # A client that has closed its side has given up on its responses, as after its `request.timeout.ms`.
    return not has_left(client.transport)


class Postponement:
    """The timer of a postponed close, until `cancel`.

    The client's socket is paused, so the event loop does not report that the client has left. The timer therefore has
    the lifecycle look at the connection again and again.
    """

    def __init__(self, report: Callable[[Event], None]) -> None:
        self._report = report
        self._loop = asyncio.get_running_loop()
        self._end_s = self._loop.time() + POSTPONE_S
        self._timer = self._loop.call_later(_CHECK_S, self._check)

    def cancel(self) -> None:
        """Stops the timer."""
        self._timer.cancel()

    def _check(self) -> None:
        self._timer = self._loop.call_later(_CHECK_S, self._check)
        self._report(Event.PROGRESS if self._loop.time() < self._end_s else Event.TIMEOUT)
