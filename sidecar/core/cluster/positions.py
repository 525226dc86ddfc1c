"""Metadata positions of brokers (ARCHITECTURE.md, "What an unmodified broker reveals").

A probe is an ApiVersions request; ``finalized_features_epoch`` in the response is the offset of the broker's metadata
image. Brokers with KIP-1243 report it in the header of every response too. Knows nothing of connections or sessions.
"""

from collections.abc import Mapping
from dataclasses import replace

from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.ids import NEVER, UNKNOWN_OFFSET, Offset, Seq
from tidegate.sidecar.core.cluster.view import Broker


def has_position(versions: Mapping[int, tuple[int, int]]) -> bool:
    """Returns whether ``finalized_features_epoch`` is an offset in the metadata log.

    In ZooKeeper mode it is the version of a ZooKeeper node; such a broker does not support DescribeQuorum.
    """
    return ApiKey.DESCRIBE_QUORUM in versions


def is_reported(epoch: int, versions: Mapping[int, tuple[int, int]]) -> bool:
    """Returns whether a broker with these versions claims a position; they are empty while unknown."""
    return epoch >= 0 and (not versions or has_position(versions))


def without_position(broker: Broker) -> Broker:
    """Returns a broker that responds, but whose position cannot be found out: no promise on it would be resolved."""
    if broker.visible != UNKNOWN_OFFSET:
        broker = incarnation_ended(broker)
    return replace(broker, up=True, positions=False, lists_no_brokers=False)


def probed(
    broker: Broker,
    *,
    sent: Seq,
    offset: Offset | None,
    versions: Mapping[int, tuple[int, int]] | None = None,
    carries_state: bool = False,
) -> Broker:
    """Returns the broker after a probe, sent at ``sent``, found its image at ``offset``.

    A position below one that was known before the probe was sent can only come from another process: a new
    incarnation. If the higher one arrived after that, in a response header, it merely overtook the probe.

    Args:
        offset: None if the broker reports no position.
        versions: as in `Broker`; None: unchanged.
        carries_state: as in `Broker`.
    """
    versions = broker.versions if versions is None else versions
    if offset is None or not is_reported(offset, versions):
        return replace(without_position(broker), versions=versions)
    if offset < broker.visible and sent > broker.learned:
        broker = incarnation_ended(broker)
    if not (broker.up and broker.positions and broker.versions is versions and broker.carries_state == carries_state):
        broker = replace(broker, up=True, positions=True, versions=versions, carries_state=carries_state)
    return reported(broker, sent=sent, learned=sent, offset=offset)


def reported(broker: Broker, *, sent: Seq, learned: Seq, offset: Offset) -> Broker:
    """Returns the broker after this incarnation reported its position in the response to a request sent at ``sent``.

    Responses on different connections arrive out of order, so a lower position than the known one is ignored.

    Args:
        learned: when the response arrived; for a probe, no later than when the next one is sent.
    """
    probe_sent = max(sent, broker.probe_sent)
    if offset > broker.visible:
        return replace(
            broker,
            probe_sent=probe_sent,
            effective=broker.visible,
            is_at_still_head=False,
            former_probe_sent=broker.probe_sent,
            visible=offset,
            learned=learned,
            lists_no_brokers=False,
        )
    return replace(broker, probe_sent=probe_sent)


def incarnation_ended(broker: Broker) -> Broker:
    """Returns the broker with its positions forgotten, because another process may be running by now."""
    return replace(
        broker,
        incarnation=broker.incarnation + 1,
        visible=UNKNOWN_OFFSET,
        effective=UNKNOWN_OFFSET,
        is_at_still_head=False,
        probe_sent=NEVER,
        former_probe_sent=NEVER,
        learned=NEVER,
        carries_state=False,
        lists_no_brokers=False,
    )
