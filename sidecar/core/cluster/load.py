"""The load of a broker. The relay changes it twice for each request, so it is compiled with the relay."""


class Load:
    """The requests in flight from this sidecar to one broker.

    Attributes:
        in_flight: all requests. Only reported, because a parked Fetch keeps no broker busy.
        reads: the gated reads, by which routing compares brokers.
    """

    __slots__ = ("in_flight", "reads")

    def __init__(self) -> None:
        self.in_flight = 0
        self.reads = 0
