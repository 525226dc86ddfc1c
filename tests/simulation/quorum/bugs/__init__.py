"""Bugs that the tests of the quorum must detect; each replaces one function of the product.

A bug has the rule that it breaks (tests/simulation/quorum/README.md), and the invariants or the script that detect it.
"""

from tests.simulation.quorum.bugs import elections, reads, replication, storage
from tests.simulation.quorum.bugs.elections import no_pre_vote
from tests.simulation.quorum.bugs.reads import no_read_index
from tests.simulation.quorum.bugs.registry import BUGS, Bug

__all__ = ["BUGS", "Bug", "elections", "no_pre_vote", "no_read_index", "reads", "replication", "storage"]
