"""Records what the clients' traffic shows of a broker: the requests in flight, and since when the broker has answered.

`Relay` updates these values for each request and response, so this module is compiled along with the relay.
"""

from math import inf

# This is a C value in the compiled build.
_NEVER_MS = inf


class Load:
    """The requests that this sidecar has in flight to one broker, and the times of the broker's answers to clients.

    Attributes:
        in_flight: all requests. This number is only reported, because a Fetch that waits for records does not keep a
            broker busy.
        reads: the gated reads, such as Metadata. Routing compares brokers by this number.
        first_answer_ms, last_answer_ms: when the broker's current series of answers began, and its latest answer.
        answer_due_ms: if the next answer comes after this time, it begins a new series.
    """

    __slots__ = ("answer_due_ms", "first_answer_ms", "in_flight", "last_answer_ms", "reads")

    def __init__(self) -> None:
        self.in_flight = 0
        self.reads = 0
        self.first_answer_ms = self.last_answer_ms = self.answer_due_ms = -inf

    def answered(self, now_ms: float) -> None:
        """Records that the broker has sent data to a client."""
        if now_ms > self.answer_due_ms:
            self.first_answer_ms = now_ms
        self.last_answer_ms = now_ms
        self.answer_due_ms = _NEVER_MS

    def expect_answer(self, due_ms: float) -> None:
        """Ends the series of answers, unless the broker answers a client by the time ``due_ms``."""
        self.answer_due_ms = min(self.answer_due_ms, due_ms)

    def answering_ms(self, now_ms: float) -> float:
        """Returns how long the current series of answers has lasted, or 0 if the series has ended."""
        return 0.0 if now_ms > self.answer_due_ms else self.last_answer_ms - self.first_answer_ms
