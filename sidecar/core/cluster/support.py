"""What a cluster supports for this login, as one state; `state.Cluster` makes an `Observation` whenever it learns.

    from \\ observed  NO_BROKER  NO_POSITIONS  NO_HEAD    BOTH  PENDING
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


class ClusterSupport(Enum):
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


class Observation(Enum):
    """What the latest responses of all brokers amount to; the first that applies."""

    NO_BROKER = auto()
    NO_POSITIONS = auto()
    NO_HEAD = auto()
    BOTH = auto()
    PENDING = auto()


_CONCLUSIVE: Final = {
    Observation.NO_BROKER: ClusterSupport.UNKNOWN,
    Observation.NO_POSITIONS: ClusterSupport.NOTHING,
    Observation.NO_HEAD: ClusterSupport.POSITIONS,
    Observation.BOTH: ClusterSupport.HEAD,
}
TRANSITIONS: Final[Mapping[ClusterSupport, Mapping[Observation, ClusterSupport]]] = {
    ClusterSupport.UNKNOWN: {**_CONCLUSIVE, Observation.PENDING: ClusterSupport.UNKNOWN},
    ClusterSupport.HEAD: {**_CONCLUSIVE, Observation.PENDING: ClusterSupport.HEAD},
    ClusterSupport.POSITIONS: {**_CONCLUSIVE, Observation.PENDING: ClusterSupport.POSITIONS},
    ClusterSupport.NOTHING: {**_CONCLUSIVE, Observation.PENDING: ClusterSupport.UNKNOWN},
}
