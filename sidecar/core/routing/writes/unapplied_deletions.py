"""The table of the topic deletions that one broker is not known to have applied. `old_logs` decides what enters and
leaves the table.
"""

from collections import Counter
from collections.abc import Collection
from dataclasses import dataclass, field
from math import inf
from typing import Final

from tidegate.codec.produce_topics import TopicKey
from tidegate.sidecar.core.cluster.ids import Seq
from tidegate.sidecar.core.messages.deleted_topics import DeletedTopics
from tidegate.sidecar.core.sessions.bounds import Bound

TOPICS_MAX: Final = 10_000
"""How many deleted topics are remembered for one broker. Beyond that, the oldest deletions are forgotten."""


@dataclass(eq=False, slots=True)
class Deletion:
    """One DeleteTopics request that has been answered.

    Attributes:
        arrived: the sequence number of the event in which the request arrived.
        bound: the metadata offset from which a broker has the deletion.
        is_acknowledged: a client may act on the deletion, so records are refused.
        was_visible: the deletion was visible at every listed broker when it was acknowledged.
    """

    topics: DeletedTopics
    arrived: Seq
    answered_ms: float
    bound: Bound = field(default_factory=Bound)
    is_acknowledged: bool = False
    was_visible: bool = False

    @property
    def index_keys(self) -> Collection[str | None]:
        """The names of the deleted topics, or only None if the sidecar does not know all of them."""
        return self.topics.names if self.topics.is_complete else [None]

    @property
    def size(self) -> int:
        """How much the deleted topics count toward `TOPICS_MAX`."""
        return max(len(self.topics.names), len(self.topics.ids), 1)


class UnappliedDeletions:
    """The deletions that one broker is not known to have applied. No change takes a pass over the whole table.

    Attributes:
        deletions: the deletions, the oldest first.
        acknowledged: how many of the deletions are acknowledged.
        answered_ms: when the latest of the acknowledged deletions was answered.
        keys, without_id: the topics of the acknowledged deletions, as in `DeletedTopics`. Each topic has the number of
            its deletions.
    """

    def __init__(self) -> None:
        self.deletions: dict[Deletion, None] = {}
        self.acknowledged = 0
        self.answered_ms = -inf
        self.keys: Counter[TopicKey] = Counter()
        self.without_id: Counter[TopicKey] = Counter()
        self._incomplete = 0
        self._size = 0
        # The latest deletion that has not fitted into `TOPICS_MAX`. It stands for the earlier ones too.
        self._forgotten: Deletion | None = None

    @property
    def is_complete(self) -> bool:
        """Whether `keys` has a name or an id for every topic of the acknowledged deletions."""
        return self._forgotten is None and not self._incomplete

    def add(self, deletion: Deletion) -> None:
        """Adds a deletion that is not acknowledged yet."""
        self.deletions[deletion] = None
        self._size += deletion.size
        while self._size > TOPICS_MAX:
            if self._forgotten is not None:
                self.remove(self._forgotten)
            self._forgotten = next(iter(self.deletions))
            self._drop_topics(self._forgotten)

    def count_acknowledged(self, deletion: Deletion) -> None:
        """Records that one of the deletions has become acknowledged."""
        self.acknowledged += 1
        self.answered_ms = max(self.answered_ms, deletion.answered_ms)
        if deletion is not self._forgotten:
            self._count(deletion.topics, 1)

    def remove(self, deletion: Deletion) -> None:
        """Forgets one of the deletions."""
        del self.deletions[deletion]
        self.acknowledged -= deletion.is_acknowledged
        if deletion is self._forgotten:
            self._forgotten = None
        else:
            self._drop_topics(deletion)

    def _drop_topics(self, deletion: Deletion) -> None:
        self._size -= deletion.size
        if deletion.is_acknowledged:
            self._count(deletion.topics, -1)

    def _count(self, topics: DeletedTopics, change: int) -> None:
        self._incomplete += 0 if topics.is_complete else change
        for counts, keys in (self.keys, topics.names), (self.keys, topics.ids), (self.without_id, topics.without_id):
            for key in keys:
                counts[key] += change
                if not counts[key]:
                    del counts[key]
