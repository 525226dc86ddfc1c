"""What a request names: topics, groups, transactional ids and users. A use waits for the writes that name the same.

Pure values; `sidecar.core.messages.named` reads them from requests.
"""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from enum import IntEnum
from typing import Final

from tidegate.sidecar.core.cluster.ids import Seq


class Resource(IntEnum):
    """What a name is of; the numbers are those of Kafka's ACLs."""

    TOPIC_ID = 0
    """A topic in a request that has no names; its id is given in hexadecimal."""
    TOPIC = 2
    GROUP = 3
    TRANSACTIONAL_ID = 5
    USER = 7


Name = tuple[Resource, str]


@dataclass(frozen=True, slots=True)
class Names:
    """A set of names. It has all that begin with one of ``prefixes``; an empty prefix stands for any of its kind."""

    exact: frozenset[Name] = frozenset()
    prefixes: frozenset[Name] = frozenset()

    def __or__(self, other: "Names") -> "Names":
        return Names(self.exact | other.exact, self.prefixes | other.prefixes)

    def __len__(self) -> int:
        return len(self.exact) + len(self.prefixes)

    def among(self, names: Collection[Name]) -> Iterator[Name]:
        """Yields those of ``names`` that it has."""
        few, many = (self.exact, names) if len(self.exact) < len(names) else (names, self.exact)
        yield from (name for name in few if name in many)
        for kind, prefix in self.prefixes:
            yield from (name for name in names if name[0] is kind and name[1].startswith(prefix))


NOTHING_NAMED: Final = Names()
EVERYTHING: Final = Names(prefixes=frozenset((kind, "") for kind in Resource if kind is not Resource.TOPIC_ID))


def any_of(kind: Resource) -> Names:
    """Returns all names of one kind."""
    return Names(prefixes=frozenset({(kind, "")}))


@dataclass(frozen=True, slots=True, kw_only=True)
class Use:
    """A request that a broker judges by its metadata, as far as that decides which writes it waits for.

    Attributes:
        since: what it names, and when its client first named that.
        unnamed: the kinds of which it may concern any.
        before: it waits only for writes that were acknowledged before this event.
        follows_partitions: it also waits where a topic that it has named before was made anew, extended or deleted.
    """

    since: Mapping[Name, Seq]
    unnamed: frozenset[Resource] = frozenset()
    before: Seq
    follows_partitions: bool = False

    def is_first(self, name: Name, written: Seq, *, changes_partitions: bool) -> bool:
        """Returns whether it counts as the first to name this after a write."""
        return written < self.since[name] or (changes_partitions and self.follows_partitions)
