"""Invariants of order: which request may overtake which, and on whose channel a read is sent."""

from collections.abc import Mapping
from typing import TYPE_CHECKING

from tests.simulation.requests import READS, WRITES, Note, note_of
from tests.simulation.trace import Violation
from tidegate.sidecar.core.cluster.ids import OWN, Identity
from tidegate.sidecar.core.cluster.view import Channel
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.sessions.apis import Kind

if TYPE_CHECKING:
    from tests.simulation.clients import Client
    from tests.simulation.driver import Driver


def responses_are_delivered_in_order(client: "Client", note: Note) -> None:
    """Responses are delivered in the order of requests."""
    if not client.expected or client.expected[0] is not note:
        raise Violation(
            "responses_are_delivered_in_order", f"response to {note}, expected {[str(n) for n in client.expected]}"
        )


def upstream_responses_belong_to_their_requests(
    sent: Exchange, expected: Exchange, connection: ClientConnection
) -> None:
    """The core knows which request the next response from upstream belongs to."""
    known = connection.upstream_responded()
    if known is not sent or expected is not sent:
        raise Violation(
            "upstream_responses_belong_to_their_requests", f"{note_of(sent)} taken for {known and note_of(known)}"
        )


def nothing_overtakes_a_waiting_write(client: "Client", note: Note) -> None:
    """While a write waits, no later plain request is sent."""
    for earlier in client.expected:
        if earlier.number < note.number and earlier.state == "waiting" and _is_write(earlier):
            raise Violation("nothing_overtakes_a_waiting_write", f"{note} overtakes {earlier}")


def sends_keep_the_order(client: "Client", exchange: Exchange, note: Note, channel: Channel) -> None:
    """A write stays behind all reads before it, a read behind all writes before it, and reads stay in order.

    Only a read that is routed as unproven may use another channel than the read before it. A read may follow a read
    that is sent again later; `reads_of_a_client_never_go_back` then requires that the follower is sent again too.
    """
    for earlier in client.expected:
        if earlier.number >= note.number:
            break
        if not _is_gated(earlier) or earlier.state == "answered" or note.decision == "unproven":
            continue
        waits = earlier.state == "waiting"
        written = _is_write(earlier)
        elsewhere = earlier.channel is not channel
        if exchange.kind is Kind.READ:
            if waits or elsewhere or written:
                raise Violation("sends_keep_the_order", f"read {note} overtakes {earlier} ({earlier.state})")
        elif waits or ((elsewhere or earlier.may_be_resent) and not written):
            raise Violation("sends_keep_the_order", f"write {note} overtakes {earlier} ({earlier.state})")
    if (exchange.request.pinned or exchange.kind is Kind.WRITE) and channel is not exchange.connection.upstream:
        raise Violation("sends_keep_the_order", f"{note} leaves the client's own broker")


def no_read_is_repeated_behind_a_write(read: Note) -> None:
    """A Metadata request that has waited to create its topics is not sent again once a later write was sent."""
    for later in read.client.expected:
        if later.number > read.number and _is_write(later) and later.state != "waiting":
            raise Violation("no_read_is_repeated_behind_a_write", f"{read} is repeated behind {later}")


def routed_reads_go_to_an_open_channel(driver: "Driver", exchange: Exchange, channel: Channel) -> None:
    """A read is only routed if its client's identity allows it, on a channel that is open."""
    known = driver.channels.by_id.get(channel.channel_id)
    if exchange.connection.identity is None or known is None or known.key != (channel.node_id, channel.identity):
        raise Violation("routed_reads_go_to_an_open_channel", f"{note_of(exchange)} sent on {channel}")


def routed_reads_use_the_principal_of_their_client(client: "Client", note: Note, principal: str) -> None:
    """A routed read uses the principal of its client."""
    if principal != client.principal:
        raise Violation(
            "routed_reads_use_the_principal_of_their_client", f"{note} of {client.principal} sent as {principal}"
        )


def channels_use_current_identities(identity: Identity, principals: Mapping[Identity, str]) -> None:
    """No channel is opened for an identity that is gone, or that a broker has refused."""
    if identity != OWN and identity not in principals:
        raise Violation("channels_use_current_identities", f"a channel as {identity}")


def _is_write(note: Note) -> bool:
    return note.planned.api_key in WRITES


def _is_gated(note: Note) -> bool:
    return note.planned.api_key in WRITES or note.planned.api_key in READS
