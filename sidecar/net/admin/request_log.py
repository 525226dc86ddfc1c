"""Writes a debug log line for each request that the sidecar has delayed, sent to another broker, or failed.

The lines are the same sentences as at `/recent`. They are built from the actions that the core returns for an event, so
the core does no extra work for them. A request that goes straight to the client's broker gets no line.
"""

import logging
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Final

from tidegate.sidecar.core.exchanges.actions import Action, CloseClient, Decided, Refuse, Released
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.exchanges.recent_holds import recent_hold
from tidegate.sidecar.core.exchanges.recent_reads import RecentRead, recent_read
from tidegate.sidecar.core.exchanges.recent_words import hold_sentence, sentence, write_sentence
from tidegate.sidecar.core.sidecar import Sidecar

log: Final = logging.getLogger("tidegate.requests")

is_enabled: Final = partial(log.isEnabledFor, logging.DEBUG)
"""Returns whether the debug log is on. Callers check this every time, so that a reloaded log level takes effect. The
logger caches the answer.
"""


def log_turn(core: Sidecar, actions: Sequence[Action]) -> None:
    """Logs each request that the sidecar's latest ``actions`` have delayed, sent to another broker, or failed.

    ``actions`` are the actions that the core has returned for one event.

    Execute the actions before this call, because an action that refuses a read may close the client's connection
    instead.
    """
    for line in _sentences(core, actions):
        log.debug("%s", line)


def log_fast_route(core: Sidecar, exchange: Exchange) -> None:
    """Logs a metadata read that the sidecar's `FastPath` has sent to a broker other than the one that the client
    addressed.

    `FastPath` creates no event, so `log_turn` does not see the read.
    """
    if (session := exchange.connection.session) is not None:
        brokers = core.cluster.view.brokers
        read = recent_read(exchange, session.bound, brokers, exchange.sent_ms, "route", exchange.channel, None)
        log.debug("%s", sentence(read))


def _sentences(core: Sidecar, actions: Sequence[Action]) -> Iterator[str]:
    reads = [_decided_read(action) for action in actions]
    # The sentence of a held read includes its wait, so the end of that hold needs no line of its own.
    explained = {id(read) for read in reads if read is not None and read.held_why is not None}
    for action, read in zip(actions, reads, strict=True):
        if read is not None:
            if read.held_why is not None or read.decision != "forward":
                yield sentence(read)
        elif isinstance(action, Released) and id(action.exchange.recent) not in explained:
            write = core.gate.barrier.recent.find(action.exchange)
            yield hold_sentence(recent_hold(action, core.turn.now_ms)) if write is None else write_sentence(write)


def _decided_read(action: Action) -> RecentRead | None:
    """Returns the log record (a `RecentRead`) for a metadata read, if ``action`` sends that read to a broker or fails
    it. Returns None for any other action.
    """
    match action:
        case Decided(exchange, "forward" | "route" | "unproven"):
            return exchange.recent
        case Refuse(exchange) | CloseClient(_, _, Exchange() as exchange):
            return exchange.recent if exchange.recent is not None and exchange.recent.node_id is None else None
    return None
