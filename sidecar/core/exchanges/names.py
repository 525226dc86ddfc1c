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

    ALL_OFFSETS = -2
    """OffsetFetch has no list of topics, and so asks for all offsets of its group; the name is empty."""
    TOPIC_PATTERN = -1
    """A regular expression that a consumer subscribes to; the coordinator matches it against all topics."""
    TOPIC_ID = 0
    """A topic in a request that has no names; its id is given in hexadecimal."""
    TOPIC = 2
    GROUP = 3
    TRANSACTIONAL_ID = 5
    USER = 7


Name = tuple[Resource, str]


@dataclass(frozen=True, slots=True)
class Names:
    """A set of names. A prefix stands for all names that begin with it, an empty prefix for all of its kind."""

    exact: frozenset[Name] = frozenset()
    prefixes: frozenset[Name] = frozenset()

    def __or__(self, other: "Names") -> "Names":
        return Names(self.exact | other.exact, self.prefixes | other.prefixes)

    def __len__(self) -> int:
        return len(self.exact) + len(self.prefixes)

    def among(self, names: Collection[Name]) -> Iterator[Name]:
        """Yields the ``names`` that are in this set; a name may come twice."""
        few, many = (self.exact, names) if len(self.exact) < len(names) else (names, self.exact)
        yield from (name for name in few if name in many)
        for name in names if self.prefixes else ():
            kind, text = name
            if len(self.prefixes) <= len(text):
                has_prefix = any(each is kind and text.startswith(prefix) for each, prefix in self.prefixes)
            else:
                has_prefix = any((kind, text[:length]) in self.prefixes for length in range(len(text) + 1))
            if has_prefix:
                yield name

    def overlaps(self, other: "Names") -> bool:
        """Returns whether both sets may have a name in common; two prefixes of the same kind count as that."""
        share_prefix = not {kind for kind, _ in self.prefixes}.isdisjoint(kind for kind, _ in other.prefixes)
        return share_prefix or any(self.among(other.exact)) or any(other.among(self.exact))

    def has_kind(self, kinds: Collection[Resource]) -> bool:
        """Returns whether any name or prefix in this set is of one of these kinds."""
        return any(kind in kinds for part in (self.exact, self.prefixes) for kind, _ in part)


EVERYTHING: Final = Names(prefixes=frozenset((kind, "") for kind in Resource if kind >= Resource.TOPIC))
ALL_OFFSETS: Final[Name] = (Resource.ALL_OFFSETS, "")


def any_of(kind: Resource) -> Names:
    """Returns all names of one kind."""
    return Names(prefixes=frozenset({(kind, "")}))


@dataclass(frozen=True, slots=True, kw_only=True)
class Use:
    """A request that a broker judges by its metadata, as far as that decides which writes it waits for.

    Attributes:
        since: maps each name in the request to the event of the client's first use of that name.
        unnamed: the request may concern any name of these kinds.
        before: only writes that were acknowledged before this event delay the request.
        is_metadata: the request is Metadata. Any other request also waits when it repeats the use of a topic that
            has since been created, extended or deleted.
        needs_coordinator_image: a group coordinator looks up the topics in its own copy of the metadata.
        offsets_of: the topics whose committed offsets the request lists.
    """

    since: Mapping[Name, Seq]
    unnamed: frozenset[Resource] = frozenset()
    before: Seq
    is_metadata: bool = False
    needs_coordinator_image: bool = False
    offsets_of: Names = Names()

    def is_first(self, name: Name, written: Seq, *, changes_partitions: bool) -> bool:
        """Returns whether this use of a name counts as the client's first since the write at the event ``written``."""
        return written < self.since[name] or (changes_partitions and not self.is_metadata)
