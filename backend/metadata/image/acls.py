"""Stores the ACLs of a metadata image, and defines the filters that select ACLs. The package `access`, not this module,
authorizes clients.
"""

from __future__ import annotations

import enum
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import chain
from typing import Final, Self, TypeAlias, TypeVar, final

from rpds import HashTrieMap, HashTrieSet

from tidegate.backend.metadata.image.errors import ReplayError
from tidegate.backend.metadata.image.records import AccessControlEntryRecord, RemoveAccessControlEntryRecord, Uuid
from tidegate.backend.metadata.image.sorting import sort
from tidegate.codec.acl_names import RESOURCE_TYPES
from tidegate.codec.pausing import Pausing

WILDCARD: Final = "*"

K = TypeVar("K")
V = TypeVar("V")


@final
class PatternType(enum.IntEnum):
    """Kafka's PatternType; `MATCH` and `ANY` occur in filters only."""

    UNKNOWN = 0
    ANY = 1
    MATCH = 2
    LITERAL = 3
    PREFIXED = 4


ANY: Final = 1
"""ANY in Kafka's ResourceType, PatternType, AclOperation and AclPermissionType."""


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class StandardAcl:
    """One ACL without its id (Kafka's StandardAcl). The integer fields hold Kafka's numeric codes, whose names are
    listed in `codec.acl_names`.
    """

    resource_type: int
    resource_name: str
    pattern_type: int
    principal: str
    host: str
    operation: int
    permission_type: int

    @classmethod
    def of(cls, record: AccessControlEntryRecord) -> Self:
        """Return the ACL that the metadata record `record` describes."""
        return cls(
            resource_type=record.resource_type,
            resource_name=record.resource_name,
            pattern_type=record.pattern_type,
            principal=record.principal,
            host=record.host,
            operation=record.operation,
            permission_type=record.permission_type,
        )

    def to_record(self, acl_id: Uuid) -> AccessControlEntryRecord:
        """Return the metadata record that creates this ACL and gives it the id `acl_id`."""
        return AccessControlEntryRecord(
            id=acl_id,
            resource_type=self.resource_type,
            resource_name=self.resource_name,
            pattern_type=self.pattern_type,
            principal=self.principal,
            host=self.host,
            operation=self.operation,
            permission_type=self.permission_type,
        )


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class AclFilter:
    """A filter that selects ACLs. A field that is None or `ANY` matches every value. Resource patterns match as KIP-290
    defines.
    """

    resource_type: int
    resource_name: str | None
    pattern_type: int
    principal: str | None
    host: str | None
    operation: int
    permission_type: int

    def matches(self, acl: StandardAcl) -> bool:
        """Whether the filter selects an ACL."""
        return (
            self.resource_type in (ANY, acl.resource_type)
            and self._matches_pattern(acl)
            and self.principal in (None, acl.principal)
            and self.host in (None, acl.host)
            and self.operation in (ANY, acl.operation)
            and self.permission_type in (ANY, acl.permission_type)
        )

    def _matches_pattern(self, acl: StandardAcl) -> bool:
        match self.pattern_type:
            case PatternType.ANY:
                return self.resource_name in (None, acl.resource_name)
            case PatternType.MATCH if self.resource_name is not None:
                if acl.pattern_type == PatternType.PREFIXED:
                    return self.resource_name.startswith(acl.resource_name)
                return acl.resource_name in (self.resource_name, WILDCARD)
            case PatternType.MATCH:
                return True
            case _:
                return self.pattern_type == acl.pattern_type and self.resource_name in (None, acl.resource_name)


Pattern = tuple[int, int, str]
"""Resource type, pattern type, name."""
PatternAcls: TypeAlias = "HashTrieMap[tuple[str, str], tuple[StandardAcl, ...]]"
"""The ACLs of one pattern, by principal and host. A tuple is short, because its ACLs differ only in the operation and
the permission type.
"""
_LITERAL: Final = int(PatternType.LITERAL)
_PREFIXED: Final = int(PatternType.PREFIXED)
_NO_LENGTHS: Final[HashTrieMap[int, int]] = HashTrieMap()
_NO_PATTERN_ACLS: Final[PatternAcls] = HashTrieMap()
_NO_ACLS: Final[HashTrieSet[StandardAcl]] = HashTrieSet()


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class AclsImage:
    """All ACLs. Adding an ACL, removing it, and authorizing a client do not visit unrelated ACLs.

    Attributes:
        by_id: Id to ACL.
        ids: ACL to id; each ACL exists once.
        by_pattern: Resource type, pattern type and name to the ACLs of that pattern.
        by_principal: Principal to its ACLs.
        prefix_lengths: Resource type to the lengths of its prefix patterns, each with the number of patterns of that
            length. A lookup tries only these lengths, which are few, instead of every prefix of a name.
    """

    by_id: HashTrieMap[Uuid, StandardAcl]
    ids: HashTrieMap[StandardAcl, Uuid]
    by_pattern: HashTrieMap[Pattern, PatternAcls]
    by_principal: HashTrieMap[str, HashTrieSet[StandardAcl]]
    prefix_lengths: HashTrieMap[int, HashTrieMap[int, int]]

    @classmethod
    def empty(cls) -> Self:
        """Return an image that has no ACLs."""
        return cls(
            by_id=HashTrieMap(),
            ids=HashTrieMap(),
            by_pattern=HashTrieMap(),
            by_principal=HashTrieMap(),
            prefix_lengths=HashTrieMap(),
        )

    def matching(self, acl_filter: AclFilter) -> Pausing[Iterator[StandardAcl]]:
        """The ACLs that a filter selects, sorted."""
        return sort(self._candidates(acl_filter), key=sort_key, where=acl_filter.matches)

    def of_resource(self, resource_type: int, name: str) -> list[PatternAcls]:
        """Return the ACLs of each pattern that applies to the resource `name`, and has ACLs. A pattern applies if it is
        the exact name, a prefix of the name, or the wildcard `*`.
        """
        literals = (name,) if name == WILDCARD else (name, WILDCARD)
        patterns = [(resource_type, _LITERAL, literal) for literal in literals]
        lengths = self.prefix_lengths.get(resource_type, _NO_LENGTHS)
        patterns += [(resource_type, _PREFIXED, name[:length]) for length in lengths if length <= len(name)]
        return [acls for pattern in patterns if (acls := self.by_pattern.get(pattern)) is not None]

    def add(self, record: AccessControlEntryRecord) -> AclsImage:
        """Return a copy of this image with an ACL added."""
        acl = StandardAcl.of(record)
        pattern, client = _pattern(acl), (acl.principal, acl.host)
        before = self.by_pattern.get(pattern, _NO_PATTERN_ACLS)
        others = (other for other in before.get(client, ()) if other != acl)
        return AclsImage(
            by_id=self.by_id.insert(record.id, acl),
            ids=self.ids.insert(acl, record.id),
            by_pattern=self.by_pattern.insert(pattern, before.insert(client, (*others, acl))),
            by_principal=self.by_principal.insert(acl.principal, self._of_principal(acl.principal).insert(acl)),
            prefix_lengths=self.prefix_lengths if before else _updated_lengths(self.prefix_lengths, pattern, 1),
        )

    def remove(self, record: RemoveAccessControlEntryRecord) -> AclsImage:
        """Return a copy of this image without the ACL that the record removes.

        Raises:
            ReplayError: No ACL has that id.
        """
        acl = self.by_id.get(record.id)
        if acl is None:
            raise ReplayError(f"no ACL has the id {record.id.hex()}")
        pattern, client = _pattern(acl), (acl.principal, acl.host)
        before = self.by_pattern[pattern]
        after = _with_entry(before, client, tuple(other for other in before[client] if other != acl))
        return AclsImage(
            by_id=self.by_id.remove(record.id),
            ids=self.ids.remove(acl),
            by_pattern=_with_entry(self.by_pattern, pattern, after),
            by_principal=_with_entry(self.by_principal, acl.principal, self._of_principal(acl.principal).remove(acl)),
            prefix_lengths=self.prefix_lengths if after else _updated_lengths(self.prefix_lengths, pattern, -1),
        )

    def _of_principal(self, principal: str) -> HashTrieSet[StandardAcl]:
        return self.by_principal.get(principal, _NO_ACLS)

    def _candidates(self, acl_filter: AclFilter) -> Iterable[StandardAcl]:
        """Return ACLs that include all those that the filter selects. They come from the index that has the fewest."""
        name, principal, host = acl_filter.resource_name, acl_filter.principal, acl_filter.host
        if name is not None:
            patterns = self._of_name(acl_filter, name)
            if principal is not None and host is not None:
                return chain.from_iterable(acls.get((principal, host), ()) for acls in patterns)
            if principal is None or sum(map(len, patterns)) < len(self._of_principal(principal)):
                return (acl for acls in patterns for of_client in acls.values() for acl in of_client)
        return self.ids if principal is None else self._of_principal(principal)

    def _of_name(self, acl_filter: AclFilter, name: str) -> list[PatternAcls]:
        """Return the ACLs of each pattern that the filter selects. `name` is the filter's resource name."""
        resource_types = range(len(RESOURCE_TYPES)) if acl_filter.resource_type == ANY else (acl_filter.resource_type,)
        if acl_filter.pattern_type == PatternType.MATCH:
            return [acls for resource_type in resource_types for acls in self.of_resource(resource_type, name)]
        pattern_types = (_LITERAL, _PREFIXED) if acl_filter.pattern_type == ANY else (acl_filter.pattern_type,)
        return [
            self.by_pattern.get((resource_type, pattern_type, name), _NO_PATTERN_ACLS)
            for resource_type in resource_types
            for pattern_type in pattern_types
        ]


def _with_entry(index: HashTrieMap[K, V], key: K, value: V) -> HashTrieMap[K, V]:
    """Return a copy of `index` in which `key` has `value`. If `value` is empty or 0, the copy lacks `key`."""
    return index.insert(key, value) if value else index.remove(key)


def _pattern(acl: StandardAcl) -> Pattern:
    return acl.resource_type, acl.pattern_type, acl.resource_name


def _updated_lengths(
    prefix_lengths: HashTrieMap[int, HashTrieMap[int, int]], pattern: Pattern, change: int
) -> HashTrieMap[int, HashTrieMap[int, int]]:
    """Return a copy of `prefix_lengths` in which `change` (1 or -1) is added to the count for the length of `pattern`.
    `prefix_lengths` maps a resource type and a prefix length to the number of prefixed ACL patterns with that type and
    length.

    A literal pattern changes nothing.
    """
    resource_type, pattern_type, name = pattern
    if pattern_type != _PREFIXED:
        return prefix_lengths
    lengths = prefix_lengths.get(resource_type, _NO_LENGTHS)
    lengths = _with_entry(lengths, len(name), lengths.get(len(name), 0) + change)
    return _with_entry(prefix_lengths, resource_type, lengths)


def sort_key(acl: StandardAcl) -> tuple[int, str, int, str, str, int, int]:
    """Return the key for sorting ACLs. The key begins with the resource type and the resource name."""
    return (
        acl.resource_type,
        acl.resource_name,
        acl.pattern_type,
        acl.principal,
        acl.host,
        acl.operation,
        acl.permission_type,
    )
