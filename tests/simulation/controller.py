"""A metadata log whose writes change topics, ACLs and credentials, with as many records as in Kafka."""

from functools import partial

from tests.simulation.changes import execute
from tests.simulation.images import Images
from tests.simulation.metadata_log import MetadataLog
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode


class Controller(MetadataLog):
    """Decides each write on the image at the end of its log, and responds once that image is committed.

    Attributes:
        images: the history of the log, including the batches that are not committed yet.
    """

    def __init__(self, clock, random, first_image):
        super().__init__(clock, random)
        self.images = Images(first_image)
        self._uncommitted = []

    def write(self, change, place, then):
        """Executes a `Change`, and calls ``then`` with its `Result`. ``place`` returns a new partition's replicas."""
        again = partial(self.write, change, place, then)
        if self.leader_id is None:
            self._stalled.append(again)
            return
        result = execute(change, self.images.at(self._end), self._end + 1, place)
        if result.records:
            self.images.add(self._end + 1, self._end + result.records, result.image)
            self._end += result.records
            self._plan_commit(self._end, self._random.uniform(0.5, 6))
        for key, code in result.codes.items():
            if code is ErrorCode.TOPIC_ALREADY_EXISTS:
                result.offsets[key] = self.images.end_of_batch(result.image[key].id)
            elif key in result.image or change.api_key is not ApiKey.CREATE_PARTITIONS:
                result.offsets[key] = max(self.images.changes(key), default=0)
        if self._end == self.committed:
            then(result)
        else:
            self._uncommitted.append((self._end, partial(then, result), again))

    def replace(self, committed, epoch):
        super().replace(committed, epoch)
        self.images = Images({})
        self._uncommitted.clear()

    def _commit(self, offset, term):
        if offset <= self.committed or self.images.rounded_down(offset) != offset:
            return
        super()._commit(offset, term)
        while self._uncommitted and self._uncommitted[0][0] <= self.committed:
            self._uncommitted.pop(0)[1]()

    def _leave(self, election_ms):
        super()._leave(election_ms)
        self.images.truncate(self.committed)
        self._stalled += [again for _, _, again in self._uncommitted]
        self._uncommitted.clear()
