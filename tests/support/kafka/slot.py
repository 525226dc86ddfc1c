"""The Kafka cluster of this test process: it runs from test to test, and while tests need it."""

from tests.support.kafka import KafkaCluster
from tests.support.kafka.coordinators import restore_coordinators


class Slot:
    """Holds the running cluster."""

    def __init__(self) -> None:
        self._cluster: KafkaCluster | None = None

    def get(self, version: str) -> KafkaCluster:
        """Returns a running cluster of this version; stops one of another version first."""
        if self._cluster is None or self._cluster.version != version:
            self.close()
            self._cluster = KafkaCluster(version=version)
        return self._cluster

    def heal(self) -> None:
        """Undoes the faults of the last test, so that the next one finds the late broker among the coordinators."""
        if self._cluster is not None:
            self._cluster.heal()
            restore_coordinators(self._cluster)

    def close(self) -> None:
        """Stops the cluster, if any."""
        if self._cluster is not None:
            self._cluster.close()
            self._cluster = None


SLOT = Slot()
