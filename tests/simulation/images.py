"""What the metadata log holds at each offset: topics, ACLs and credentials."""

from bisect import bisect_left, bisect_right
from collections import defaultdict
from dataclasses import dataclass

TOPIC = "topic"
ACL = "ACL"
USER = "user"
"""An object's key is one of these kinds, and a name. An image maps keys to `Entry` objects."""


@dataclass(frozen=True, slots=True)
class Entry:
    """A topic, an ACL or a credential.

    Attributes:
        id: the offset of the record that created it. This stands for a topic's id, an ACL's id, or a password.
        replicas: the brokers of each partition of a topic, with the leader first.
        salt: the salt of a credential.
    """

    id: int
    replicas: tuple[tuple[int, ...], ...] = ()
    salt: bytes = b""

    @property
    def uuid(self):
        return (self.id + 1).to_bytes(16, "big")


class Images:
    """The history of one metadata log. The records of a write are one batch, and no image ends inside a batch."""

    def __init__(self, first):
        self._starts = [0]
        self._ends = [0]
        self._images = [first]

    def add(self, start, end, image):
        """Records the image after the batch from offset ``start`` to offset ``end``."""
        self._starts.append(start)
        self._ends.append(end)
        self._images.append(image)

    def truncate(self, offset):
        """Drops the batches after this offset."""
        count = bisect_right(self._ends, offset)
        del self._starts[count:], self._ends[count:], self._images[count:]

    def at(self, offset):
        return self._images[bisect_right(self._ends, offset) - 1]

    def rounded_down(self, offset):
        """Returns the highest offset up to this one at which an image can end."""
        place = bisect_right(self._starts, offset) - 1
        return offset if offset >= self._ends[place] else self._starts[place] - 1

    def end_of_batch(self, offset):
        """Returns the last offset of the write that has a record at this offset."""
        return self._ends[bisect_left(self._ends, offset)]

    def changes(self, key):
        """Returns the last offset of each batch that has changed an object."""
        batches = zip(self._ends[1:], self._images, self._images[1:], strict=False)
        return [end for end, before, after in batches if before.get(key) != after.get(key)]


def parts_of(image, node_id):
    """Returns what a broker holds once it has applied an image.

    The result maps each key to the object's parts, and each part to its `Entry`. The parts of a topic are the numbers
    of the partitions of which the broker has a log. An ACL or a credential has the single part 0.
    """
    parts = defaultdict(dict)
    for key, entry in image.items():
        for index, replicas in enumerate(entry.replicas or [(node_id,)]):
            if node_id in replicas:
                parts[key][index] = entry
    return dict(parts)
