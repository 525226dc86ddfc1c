# cython: annotation_typing=False, boundscheck=True, nonecheck=True, overflowcheck=False, wraparound=False
"""Steps through the topics of a Metadata response, and reads of each only the fields before its partitions.

A listing of a large cluster has half a million partitions, and `codec.skipper` takes longer for them than the rest of
the sidecar for the whole response. So the cursor reads a topic itself if the topic has the usual form: a name, no
tagged field, and fewer than 127 replicas in each list. Every other topic, malformed ones included, is left to
`TopicLayout.decode`, which `codec.topics` makes from the message table. For the same reason, name and id become objects
only on demand.

Cython compiles this file with the types in `topic_cursor.pxd`. Offsets have 64 bits and cannot overflow: each step adds
a number of at most 32 bits, and then reads a byte, whose index is checked.
"""

from collections.abc import Callable

DecodeTopic = Callable[[bytes, int], tuple[int, str, bytes, int, int]]
"""Takes a payload and a topic's offset; returns error code, name, id, number of partitions, and the topic's end."""

# These are C integers in the compiled build.
_UNUSUAL = -1
_LEADER_AT = 6
"""In every version a partition starts with error code, index and leader."""


class TopicLayout:
    """The form of a topic in one version of Metadata.

    Attributes:
        is_flexible: Lengths are varints, and each struct ends with a tagged section.
        id_bytes: The size of the topic id; 0 in versions without one.
        flag_bytes: The size of the fields between the id and the partitions.
        partition_bytes: The size of a partition's fields before its lists of replicas.
        replica_lists: The number of these lists.
        tail_bytes: The size of the topic's fields after the partitions.
        decode: Reads a topic of any form.
    """

    def __init__(
        self,
        *,
        is_flexible: bool,
        id_bytes: int,
        flag_bytes: int,
        partition_bytes: int,
        replica_lists: int,
        tail_bytes: int,
        decode: DecodeTopic,
    ) -> None:
        self.is_flexible = is_flexible
        self.id_bytes = id_bytes
        self.flag_bytes = flag_bytes
        self.partition_bytes = partition_bytes
        self.replica_lists = replica_lists
        self.tail_bytes = tail_bytes
        self.decode = decode


def _int32(data: bytes, at: int) -> int:
    return ((((data[at] ^ 0x80) - 0x80) * 256 + data[at + 1]) * 256 + data[at + 2]) * 256 + data[at + 3]


class TopicCursor:
    """The topic that `advance` has read last. A name or an id that the topic lacks is empty.

    Attributes:
        offset, end: Where the topic begins and ends in the payload.
        left: The number of topics after it.
    """

    def __init__(self, layout: TopicLayout, payload: bytes, offset: int, count: int) -> None:
        """Stands before the first of `count` topics, which begins at `offset`."""
        self._layout = layout
        self._payload = payload
        # Where the fields of a usual topic begin. For any other topic, `_decoded` has name and id.
        self._name_at = 0
        self._id_at = 0
        self._partitions_at = 0
        self._decoded: tuple[str, bytes] | None = None
        self.offset = offset
        self.end = offset
        self.left = max(count, 0)
        self.error_code = 0
        self.partition_count = 0

    def advance(self) -> bool:
        """Reads the next topic; returns False if there is none.

        Raises:
            CodecError: The topic is malformed.
        """
        if not self.left:
            return False
        self.left -= 1
        self.offset = self.end
        try:
            end = self._read_usual()
        except IndexError:
            end = _UNUSUAL
        self._decoded = None
        if end == _UNUSUAL:
            self.error_code, name, topic_id, self.partition_count, end = self._layout.decode(self._payload, self.offset)
            self._decoded = name, topic_id
        self.end = end
        return True

    def name(self) -> str:
        """Returns the topic's name.

        Raises:
            CodecError: The name is not UTF-8.
        """
        if self._decoded is not None:
            return self._decoded[0]
        try:
            return self._payload[self._name_at : self._id_at].decode("utf-8")
        except UnicodeDecodeError:
            return self._layout.decode(self._payload, self.offset)[1]

    def topic_id(self) -> bytes:
        """Returns the topic's id."""
        if self._decoded is not None:
            return self._decoded[1]
        return self._payload[self._id_at : self._id_at + self._layout.id_bytes]

    def has_name(self, encoded_name: bytes) -> bool:
        """Returns whether this is the topic's name in UTF-8."""
        if self._decoded is not None:
            return self._decoded[0].encode() == encoded_name
        is_as_long = len(encoded_name) == self._id_at - self._name_at
        return is_as_long and self._payload.startswith(encoded_name, self._name_at)

    def may_have_id(self, topic_id: bytes) -> bool:
        """Returns whether the topic has this id, or the version has no ids."""
        if not self._layout.id_bytes:
            return True
        if self._decoded is not None:
            return self._decoded[1] == topic_id
        return len(topic_id) == self._layout.id_bytes and self._payload.startswith(topic_id, self._id_at)

    def is_led_by(self, node_ids: set[int]) -> bool:
        """Returns whether these brokers lead all partitions of the topic; False if the topic has an unusual form."""
        return self._decoded is None and self._skip_partitions(node_ids) != _UNUSUAL

    def _read_usual(self) -> int:
        """Sets the attributes of the topic at `offset`; returns its end, or `_UNUSUAL`."""
        layout = self._layout
        data = self._payload
        at = self.offset
        self.error_code = ((data[at] ^ 0x80) - 0x80) * 256 + data[at + 1]
        at += 2
        if layout.is_flexible:
            length = self._compact_length(at)
            at += 1 if data[at] < 0x80 else 2
        else:
            length = ((data[at] ^ 0x80) - 0x80) * 256 + data[at + 1]
            at += 2
        if length < 0:
            return _UNUSUAL
        self._name_at = at
        at += length
        self._id_at = at
        at += layout.id_bytes + layout.flag_bytes
        if layout.is_flexible:
            self.partition_count = self._compact_length(at)
            at += 1 if data[at] < 0x80 else 2
        else:
            self.partition_count = _int32(data, at)
            at += 4
        if self.partition_count < 0:
            return _UNUSUAL
        self._partitions_at = at
        at = self._skip_partitions(None)
        if at == _UNUSUAL:
            return _UNUSUAL
        at += layout.tail_bytes
        if layout.is_flexible:
            return _UNUSUAL if data[at] else at + 1
        return at if at <= len(data) else _UNUSUAL

    def _compact_length(self, at: int) -> int:
        """Returns a length of one or two bytes; `_UNUSUAL` if it is null or longer."""
        low = self._payload[at]
        if low < 0x80:
            return low - 1
        high = self._payload[at + 1]
        return low - 0x81 + high * 0x80 if high < 0x80 else _UNUSUAL

    def _skip_partitions(self, leader_ids: set[int] | None) -> int:
        """Returns the end of the partitions; `_UNUSUAL` also if `leader_ids` is given, and lacks a leader."""
        data = self._payload
        at = self._partitions_at
        is_flexible = self._layout.is_flexible
        partition_bytes = self._layout.partition_bytes
        replica_lists = self._layout.replica_lists
        for _partition in range(self.partition_count):
            if leader_ids is not None and _int32(data, at + _LEADER_AT) not in leader_ids:
                return _UNUSUAL
            at += partition_bytes
            if is_flexible:
                for _list in range(replica_lists):
                    count = data[at]
                    if not 0 < count < 0x80:
                        return _UNUSUAL
                    # The byte is the number of replicas plus one.
                    at += 4 * count - 3
                if data[at]:
                    return _UNUSUAL
                at += 1
            else:
                for _list in range(replica_lists):
                    if data[at] | data[at + 1] | data[at + 2]:
                        return _UNUSUAL
                    count = data[at + 3]
                    at += 4 * count + 4
        return at
