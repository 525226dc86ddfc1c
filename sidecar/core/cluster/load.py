"""Records what the clients' traffic shows of a broker: the requests in flight, and since when the broker has answered.

`Relay` updates these values for each request and response, so this module is compiled along with the relay.
"""

from math import inf

# This is a C value in the compiled build.
_NEVER_MS = inf


class Answers:
    """The current series of answers that one broker has sent to clients.

    Attributes:
        first_ms, last_ms: the times of the first and the latest answer.
        due_ms: if the next answer comes after this time, it begins a new series.
    """

    __slots__ = ("due_ms", "first_ms", "last_ms")

    def __init__(self) -> None:
        self.first_ms = self.last_ms = self.due_ms = -inf

    def record(self, now_ms: float) -> None:
        """Records that the broker has sent data to a client."""
        if now_ms > self.due_ms:
            self.first_ms = now_ms
        self.last_ms = now_ms
        self.due_ms = _NEVER_MS

    def expect(self, due_ms: float) -> None:
        """Ends the series, unless the broker answers a client by the time ``due_ms``."""
        self.due_ms = min(self.due_ms, due_ms)

    def duration_ms(self, now_ms: float) -> float:
        """Returns how long the series has lasted, or 0 if it has ended."""
        return 0.0 if now_ms > self.due_ms else self.last_ms - self.first_ms


class Load:
    """The number of requests that this sidecar has in flight to one broker.

    Attributes:
        in_flight: all requests. This number is only reported, because a Fetch that waits for records does not keep a
            broker busy.
        reads: the gated reads, such as Metadata. Routing compares brokers by this number.
        answers: the broker's entry in `Cluster.answers`.
    """

    __slots__ = ("answers", "in_flight", "reads")

    def __init__(self, answers: Answers | None = None) -> None:
        self.in_flight = 0
        self.reads = 0
        self.answers = answers or Answers()
