"""Represents the names of the topics, groups, transactional ids and users that a request refers to. The sidecar uses
the names to decide whether a request has to wait for a recent metadata write, such as the creation of its topic.

This module has only values. `sidecar.core.messages.named` extracts the names from requests.
"""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from enum import IntEnum
from typing import Final

from tidegate.sidecar.core.cluster.ids import Seq


class Resource(IntEnum):
    """The type of resource that a name refers to. The positive values are those of Kafka's ACL resource types."""

    ALL_OFFSETS = -2
    """Marks an OffsetFetch request without a list of topics, which asks for all offsets of its group. The name is
    empty.
    """
    TOPIC_PATTERN = -1
    """A regular expression that a consumer subscribes to. The coordinator matches it against all topics."""
    TOPIC_ID = 0
    """A topic that a request identifies by its id. The name is the id in hexadecimal."""
    TOPIC = 2
    GROUP = 3
    TRANSACTIONAL_ID = 5
    USER = 7


Name = tuple[Resource, str]


@dataclass(frozen=True, slots=True)
class Names:
    """A set of resource names, given as exact names and as prefixes.

    A prefix stands for all names that begin with it. An empty prefix stands for all names of its resource type.
    """

    exact: frozenset[Name] = frozenset()
    prefixes: frozenset[Name] = frozenset()

    def __or__(self, other: "Names") -> "Names":
        return Names(self.exact | other.exact, self.prefixes | other.prefixes)

    def __len__(self) -> int:
        return len(self.exact) + len(self.prefixes)

    def among(self, names: Collection[Name]) -> Iterator[Name]:
        """Yields each of ``names`` that is in this set. The same name can be yielded twice."""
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
        """Returns whether the two sets possibly have a name in common.

        To be safe, any two prefixes of the same resource type count as overlapping.
        """
        share_prefix = not {kind for kind, _ in self.prefixes}.isdisjoint(kind for kind, _ in other.prefixes)
        return share_prefix or any(self.among(other.exact)) or any(other.among(self.exact))

    def has_kind(self, kinds: Collection[Resource]) -> bool:
        """Returns whether this set has a name or prefix of any of the given resource types."""
        return any(kind in kinds for part in (self.exact, self.prefixes) for kind, _ in part)


EVERYTHING: Final = Names(prefixes=frozenset((kind, "") for kind in Resource if kind >= Resource.TOPIC))
ALL_OFFSETS: Final[Name] = (Resource.ALL_OFFSETS, "")


def any_of(kind: Resource) -> Names:
    """Returns the set of all names of one resource type."""
    return Names(prefixes=frozenset({(kind, "")}))


@dataclass(frozen=True, slots=True, kw_only=True)
class Use:
    """Describes a request that depends on metadata, such as a produce to a new topic. The fields decide which recent
    writes the request has to wait for.

    Attributes:
        since: maps each name in the request to the sequence number of the client's first request with that name.
        unnamed: the request may concern any name of these resource types.
        before: only writes that were acknowledged before this sequence number delay the request.
        is_metadata: this is a Metadata request. Any other request also waits if the client has used the topic
            before, but the topic has since been created, extended or deleted.
        needs_coordinator_image: a group coordinator looks up the topics in its own copy of the metadata.
        offsets_of: the topics whose committed offsets the request asks for.
        api_key, as_sent: the request's API, and its names before topic ids were replaced by names. They are not set
            for Metadata.
    """

    since: Mapping[Name, Seq]
    unnamed: frozenset[Resource] = frozenset()
    before: Seq
    is_metadata: bool = False
    needs_coordinator_image: bool = False
    offsets_of: Names = Names()
    api_key: int = -1
    as_sent: Names = Names()

    def is_first(self, name: Name, written: Seq, *, changes_partitions: bool) -> bool:
        """Returns whether the client began to use ``name`` only after a metadata write. ``written`` is the logical time
        (`Seq`) of that write.

        If the write has changed partitions, the result is True for every request except Metadata, even if the client
        had used the name before.
        """
        return written < self.since[name] or (changes_partitions and not self.is_metadata)
