"""What a cluster offers to this login, as one state; `state.Cluster` reports a `Finding` after everything it learns.

    from \\ finding   NO_BROKER  NO_POSITIONS  NO_HEAD    BOTH  PENDING
    UNKNOWN          UNKNOWN    NOTHING       POSITIONS  HEAD  UNKNOWN
    HEAD             UNKNOWN    NOTHING       POSITIONS  HEAD  HEAD
    POSITIONS        UNKNOWN    NOTHING       POSITIONS  HEAD  POSITIONS
    NOTHING          UNKNOWN    NOTHING       POSITIONS  HEAD  UNKNOWN

An open question changes nothing, so a broker that joins or an election does not make the state flap. The exception is
`NOTHING`: reads are gated again as soon as there is a position.
"""

from collections.abc import Mapping
from enum import Enum, auto
from typing import Final


class Offer(Enum):
    """What can be found out about the metadata log.

    Attributes:
        UNKNOWN: no broker responds, or the first responses are not in. Reads are gated as with `HEAD`.
        HEAD: its head, and positions that were seen to follow it.
        POSITIONS: positions only; the highest one replaces the head.
        NOTHING: no position; reads are forwarded.
    """

    UNKNOWN = "unknown"
    HEAD = "head"
    POSITIONS = "positions"
    NOTHING = "nothing"


class Finding(Enum):
    """What the latest responses of all brokers amount to; the first that applies."""

    NO_BROKER = auto()
    NO_POSITIONS = auto()
    NO_HEAD = auto()
    BOTH = auto()
    PENDING = auto()


_CONCLUSIVE: Final = {
    Finding.NO_BROKER: Offer.UNKNOWN,
    Finding.NO_POSITIONS: Offer.NOTHING,
    Finding.NO_HEAD: Offer.POSITIONS,
    Finding.BOTH: Offer.HEAD,
}
TRANSITIONS: Final[Mapping[Offer, Mapping[Finding, Offer]]] = {
    Offer.UNKNOWN: {**_CONCLUSIVE, Finding.PENDING: Offer.UNKNOWN},
    Offer.HEAD: {**_CONCLUSIVE, Finding.PENDING: Offer.HEAD},
    Offer.POSITIONS: {**_CONCLUSIVE, Finding.PENDING: Offer.POSITIONS},
    Offer.NOTHING: {**_CONCLUSIVE, Finding.PENDING: Offer.UNKNOWN},
}
