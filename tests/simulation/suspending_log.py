"""A metadata log whose leader can be suspended."""

from dataclasses import replace

from tests.simulation.metadata_log import Deposed, MetadataLog
from tidegate.sidecar.core.cluster.head import LEASE_MS


class SuspendingLog(MetadataLog):
    """A leader is suspended, and resumes at the worst moment: when it is asked after its successor has committed."""

    def suspend(self, node_ids):
        if self.leader_id is not None and self._has_committed and self.deposed is None:
            self.deceiving_epochs.add(self.epoch)
            self.deposed = Deposed(
                leader_id=self.leader_id,
                epoch=self.epoch,
                high_watermark=self.committed + 1,
                last_fetch_ms=float("inf"),
                reaches=frozenset(node_ids),
                until_ms=float("inf"),
            )
            self._leave(self._random.uniform(1600, 2600))

    def describe_quorum(self, node_id, then):
        deposed, now_ms = self.deposed, self._clock.now_ms
        if deposed is not None and (now_ms >= deposed.until_ms or not deposed.reaches):
            self.deposed = None
        elif deposed is not None and node_id in deposed.reaches and deposed.last_fetch_ms > now_ms:
            if self.leader_id is None or not self._has_committed:
                self._clock.after(100, self.describe_quorum, node_id, then)
                return
            # It stamps the queued fetches with the present time.
            self.deposed = replace(deposed, last_fetch_ms=now_ms, until_ms=now_ms + 2 * LEASE_MS)
        super().describe_quorum(node_id, then)
