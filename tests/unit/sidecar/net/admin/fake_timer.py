"""A timer that a test fires by hand."""

from collections.abc import Callable


class FakeTimer:
    """A timer that the test fires."""

    def __init__(self, delay_s: float, ring: Callable[[], None]) -> None:
        self.delay_s = delay_s
        self.ring = ring
        self.cancelled = False

    def cancel(self) -> None:
        self.cancelled = True
