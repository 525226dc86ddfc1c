"""Consistency levels: what a read requires of its session (docs/guarantee.md, "Reads")."""

from enum import Enum

from tidegate.sidecar.core.cluster.ids import Seq
from tidegate.sidecar.core.sessions.bounds import Bound


class Level(Enum):
    """A consistency level; the names are those of the configuration."""

    EVENTUAL = "eventual"
    SESSION = "session"
    LINEARIZABLE = "linearizable"


def required(level: Level, session: Bound, arrived: Seq) -> Bound:
    """Returns the bound of one read, which does not rise afterwards.

    Args:
        session: the bound of the session that reads.
        arrived: when the read arrived.
    """
    match level:
        case Level.EVENTUAL:
            return Bound()
        case Level.SESSION:
            return session.capture()
        case Level.LINEARIZABLE:
            bound = session.capture()
            bound.make_linearizable(arrived)
            return bound
