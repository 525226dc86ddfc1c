"""Builds the texts that explain why a client's metadata read failed, or why its response is possibly stale. The texts
appear in error responses, in the log and in the `/recent` admin report.

The texts contain no semicolon, because the status page splits a sentence at each semicolon.
"""

from tidegate.sidecar.core.cluster.ids import UNKNOWN_OFFSET, broker_name
from tidegate.sidecar.core.exchanges.recent_reads import Pin, RecentRead
from tidegate.sidecar.core.sessions.bounds import WaitReason


def unproven_cause(read: RecentRead | None) -> str:
    """Returns a text that says why the response to this read is possibly stale.

    The text contains no duration, so that the log can recognise and count repeats of the same message.
    """
    if read is not None and read.refused_token is not None:
        return token_refusal(read)
    if read is not None and read.lacks_head:
        return "the head of the metadata log could not be confirmed in time"
    return late_broker(read, "in time") or "no broker had caught up in time"


def login_advice(read: RecentRead | None) -> str:
    """Returns advice for the operator if the client's login method has prevented the sidecar from rerouting a read.
    Otherwise returns an empty string.

    There is no advice if rerouting would not have helped.

    The caller appends the advice to its warning about the read.
    """
    if read is None or read.pin is not Pin.LOGIN or read.lacks_head or read.caught_up is None:
        return ""
    return (
        ". To let the sidecar route such reads to another broker, give the sidecar the client's SCRAM user and "
        "mechanism, or use PLAIN, OAUTHBEARER or --identity sidecar. Otherwise fix the late broker, or set "
        "consistency.wait_timeout_ms (--wait-timeout) above its lag"
    )


def token_refusal(read: RecentRead) -> str:
    """Returns a text that says why the sidecar refused the metadata offset that the client required in its request
    header (the ConsistencyState of KIP-1243).
    """
    if read.refused_token == UNKNOWN_OFFSET:
        return "its consistency token was refused because the token belongs to another cluster"
    return "its consistency token was refused because the token is above the head of the metadata log"


def late_broker(read: RecentRead | None, waited: str) -> str | None:
    """Returns a text that says which broker was behind, and why no other broker answered the read.

    Returns None if any broker could have answered once it had caught up, unless a quota has delayed the probes. The
    text does not say that a throttled broker was behind, because its known metadata offset may just be old.

    Args:
        waited: a phrase such as "within 3000 ms".
    """
    if read is None or read.own_node_id is None:
        return None
    if (why := why_not_elsewhere(read)) is None:
        is_throttled = not read.lacks_head and any(broker.up and broker.throttled for broker in read.brokers.values())
        return (
            f"a quota delayed the sidecar's probes, so no broker was known to have caught up {waited}"
            if is_throttled
            else None
        )
    own = read.brokers.get(read.own_node_id)
    if own is not None and own.up and own.throttled:
        lack = "delayed the sidecar's probes because of a quota, so it was not known to have caught up"
    elif read.held_why is WaitReason.NOT_EFFECTIVE:
        lack = "had not applied the session's last change"
    elif own is not None and UNKNOWN_OFFSET < own.visible < read.offset:
        lack = "had not caught up with the session"
    else:
        lack = "was not known to have caught up with the session"
    return f"{broker_name(read.own_node_id)} {lack} {waited}, and {why}"


def why_not_elsewhere(read: RecentRead) -> str | None:
    """Returns a text that says why the read was not rerouted to another broker, or None if rerouting would not have
    helped.
    """
    if read.lacks_head or read.brokers.keys() <= {read.own_node_id}:
        return None
    if read.pin is not None:
        return f"the read could not go elsewhere, because {read.pin.value}"
    if read.caught_up is not None:
        return f"the read did not reach {broker_name(read.caught_up)}, which had caught up"
    return None
