"""Whether what a broker reports behaves like an offset."""

import pytest

from tidegate.sidecar.core.cluster.offset_validator import OffsetValidator


@pytest.mark.parametrize(
    ("epochs", "has_moved"), [((10, 10), False), ((10, 20, 20), True), ((10, 20, 15), False), ((10, 20, 15, 16), True)]
)
def test_a_position_that_falls_has_to_move_again(epochs, has_moved):
    validator = OffsetValidator()
    for now, epoch in enumerate(epochs, 1):
        validator.epoch_received(1, epoch, now, is_promised=False)
    assert validator.has_moved is has_moved
