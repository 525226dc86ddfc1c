"""Compares the topics of a Metadata response with the known ones: all that is done for a topic that has not changed.

The comparison uses the table of `known_topics` itself. So no second cache has to follow that table, and the version of
the response, the order of its topics and their leaders do not change the result.

To look up a name in a table of 50 000 takes longer than to pass over ten partitions. But brokers list topics in the
same order each time, so each known topic remembers which one followed it, and that one is tried first.

Cython compiles this file with the types in `topic_matching.pxd`.
"""

from tidegate.codec.topic_cursor import TopicCursor


class KnownTopic:
    """What tells a topic from an earlier one of its name.

    Attributes:
        topic_id: empty below Metadata v10.
        last_search: the number of the last search that found the topic in a response.
    """

    __slots__ = ("_encoded_name", "_following", "last_search", "partition_count", "topic_id")

    def __init__(self, topic_id: bytes, partition_count: int, last_search: int = 0) -> None:
        self.topic_id = topic_id
        self.partition_count = partition_count
        self.last_search = last_search
        # None unless the topic has been found in the table, and is still there.
        self._encoded_name: bytes | None = None
        self._following: KnownTopic | None = None

    def forget(self) -> None:
        """Call this when the topic leaves the table: its predecessor in a listing may still refer to this entry."""
        self._encoded_name = None
        self._following = None

    def includes(self, listed: TopicCursor) -> bool:
        """Returns whether a listed topic of the same name is this one, without further partitions."""
        return listed.partition_count <= self.partition_count and listed.may_have_id(self.topic_id)


def advance_to_unknown(listed: TopicCursor, topics: dict[str, KnownTopic], search: int, until: int) -> bool:
    """Advances to the next topic that has an error or is not known, and notes the search in the topics before it.

    Returns False if there is no such topic that begins before the offset ``until``.

    Raises:
        codec.CodecError: a topic is malformed.
    """
    previous: KnownTopic | None = None
    while listed.end < until and listed.advance():
        if listed.error_code:
            return True
        known = None if previous is None else previous._following
        if known is None or known._encoded_name is None or not listed.has_name(known._encoded_name):
            name = listed.name()
            known = topics.get(name)
            if known is None:
                return True
            if known._encoded_name is None:
                known._encoded_name = name.encode()
            if previous is not None:
                previous._following = known
        if not known.includes(listed):
            return True
        known.last_search = search
        previous = known
    return False
