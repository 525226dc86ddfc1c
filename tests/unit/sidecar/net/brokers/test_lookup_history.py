"""The history of a name is bounded, and tells a balancer's address from a swap."""

import math

import pytest

from tidegate.sidecar.net.brokers.addresses.lookup_history import ADDRESSES_MAX, LookupHistory, is_shared


def test_oldest_address_is_dropped():
    history = LookupHistory()
    history.record(["returns", "leaves"], 0)
    for second in range(1, ADDRESSES_MAX + 1):
        history.record([f"address {second}"], second)
        history.record(["returns"], second)
    assert (history.seen_s("leaves"), history.seen_s("returns")) == (-math.inf, ADDRESSES_MAX)
    assert (history.latest, history.seen_s("address 1")) == ({"returns"}, 1)


@pytest.mark.parametrize(
    ("story", "expected"),
    [
        pytest.param("1A 2A 1+ 2+ 1B", True, id="balancer"),
        pytest.param("1A 2A 1+ 2+ 1- 1+ 2- 2+ 1B", True, id="rolling restart behind a balancer"),
        pytest.param("1B 2B 1+ 2+ 1- 2- 1A 2A 1+ 2+", True, id="new balancer after a restart"),
        pytest.param("1C 2D 1A 2B 1+ 2+ 1- 2- 1A 1+ 2A 1A 1+ 2+", False, id="one name is stale"),
        pytest.param("1C 2D 1A 1+ 1- 1B 2A 1A 1+ 2+", False, id="stale answer returns"),
        pytest.param("1C 2D 1A 1+ 2A 1A 2+", False, id="owner has vanished silently"),
        pytest.param("1C 2D 1A 1+ 1B 2A 1+ 2+", False, id="one after the other"),
        pytest.param("1A 2B 1+ 2+ 2A 1+ 2+", False, id="start just after a swap"),
    ],
)
def test_shared_address(story, expected):
    """A step is a broker, and its name's address, a response (+) or the loss of its connection (-)."""
    histories = {"1": LookupHistory(), "2": LookupHistory()}
    for now_s, (broker, step) in enumerate(story.split()):
        if step == "+":
            histories[broker].responded_s = now_s
        elif step == "-":
            histories[broker].connection_lost()
        else:
            histories[broker].record([step], now_s)
    assert is_shared("A", histories.values()) is expected
