"""The load of a broker. The relay changes it twice for each request, so it is compiled with the relay."""


class Load:
    """Number of requests in flight from this sidecar to one broker."""

    __slots__ = ("in_flight",)

    def __init__(self) -> None:
        self.in_flight = 0
