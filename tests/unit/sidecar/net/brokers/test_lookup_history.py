"""The history of a name is bounded, and keeps the newest addresses."""

import math

from tidegate.sidecar.net.brokers.addresses.lookup_history import ADDRESSES_MAX, LookupHistory


def test_oldest_address_is_dropped():
    history = LookupHistory()
    history.record(["returns", "leaves"], 0)
    for second in range(1, ADDRESSES_MAX + 1):
        history.record([f"address {second}"], second)
        history.record(["returns"], second)
    assert (history.seen_s("leaves"), history.seen_s("returns")) == (-math.inf, ADDRESSES_MAX)
    assert (history.latest, history.seen_s("address 1")) == ({"returns"}, 1)
