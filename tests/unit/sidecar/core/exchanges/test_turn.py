"""The numbers of events."""

from tidegate.sidecar.core.exchanges.turn import Turn


def test_an_event_on_the_fast_path_is_numbered_as_a_turn_with_its_probes_would_be():
    fast, full = Turn(), Turn()
    for _ in range(2):
        full.begin(1.0)
        assert fast.skip_event() == full.seq
        assert full.next_seq() == fast.seq
