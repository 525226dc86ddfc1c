"""The cells of an event: each library in each mode, with TLS at each place. Pure."""

from collections.abc import Collection
from dataclasses import dataclass, replace
from typing import Final, Self, final

LIBRARIES: Final = ("librdkafka", "java", "franz-go", "sarama", "kafka-go", "kafkajs", "kafka-python", "aiokafka")

ACKS_0: Final = "acks=0"
ACKS_ALL: Final = "acks=all"
IDEMPOTENT: Final = "idempotent"
TRANSACTIONAL: Final = "transactional"
MODES: Final = (ACKS_0, ACKS_ALL, IDEMPOTENT, TRANSACTIONAL)
MISSING: Final = {("kafka-go", IDEMPOTENT), ("kafka-go", TRANSACTIONAL)}

NO_TLS: Final = "none"
TLS_TO_BROKERS: Final = "brokers"
TLS_LISTENER: Final = "listener"
TLS: Final = (NO_TLS, TLS_TO_BROKERS, TLS_LISTENER)


@final
@dataclass(frozen=True, slots=True, order=True)
class Cell:
    """A kind of client, and its route.

    Attributes:
        library: one of `LIBRARIES`, with its default timeouts and retries.
        mode: of its producer, one of `MODES`.
        tls: which side of the sidecar has TLS, one of `TLS`.
        direct: whether it goes past the sidecar.
    """

    library: str
    mode: str
    tls: str
    direct: bool = False

    @property
    def baselines(self) -> tuple[Self, ...]:
        """The direct clients that it is compared with: first the one that uses the same port of the brokers.

        With a TLS listener also the one with TLS, like itself. That alone would not do: a broker that has just started
        is slow at handshakes, so clients of its TLS port miss the moment in which it drops records with `acks=0`.

        kafkajs with `acks=0` writes as soon as it has a connection, so a hung broker's TLS handshake would protect the
        direct client. Its baseline speaks plaintext, as kafkajs does to the sidecar.
        """
        if (self.library, self.mode, self.tls) == ("kafkajs", ACKS_0, TLS_TO_BROKERS):
            return (replace(self, tls=NO_TLS, direct=True),)
        sides = (NO_TLS, TLS_TO_BROKERS) if self.tls == TLS_LISTENER else (self.tls,)
        return tuple(replace(self, tls=side, direct=True) for side in sides)

    @property
    def consumes(self) -> bool:
        """Whether a group reads its topic: in the mode that every library has, and with Java's defaults."""
        return self.mode == ACKS_ALL or (self.library, self.mode) == ("java", IDEMPOTENT)

    def __str__(self) -> str:
        return f"{self.library}, {self.mode}, TLS: {self.tls}"


def cells(
    libraries: Collection[str] = LIBRARIES, modes: Collection[str] = MODES, tls: Collection[str] = TLS
) -> list[Cell]:
    """Returns the combinations that exist, through the sidecar."""
    pairs = [(library, mode) for library in libraries for mode in modes if (library, mode) not in MISSING]
    return [Cell(library, mode, side) for library, mode in pairs for side in tls]
