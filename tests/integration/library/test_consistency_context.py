"""Two applications, and a cluster that is late: the second is not stale if it has the context of the first."""

import threading
from typing import Final

import pytest

from tests.support.factory_clients import LIBRARIES, Reader, create_topic
from tests.support.kafka import KafkaCluster
from tests.support.leftovers import KAFKA_PYTHON
from tests.support.sidecar import SidecarProcess
from tidegate import ConsistencyContextStore, Factory
from tidegate.client_libraries import Library

pytestmark = [pytest.mark.kafka, *KAFKA_PYTHON]

LATE_S: Final = 2.0


@pytest.mark.parametrize("library", LIBRARIES)
def test_only_with_the_context_another_application_is_never_stale(
    kafka: KafkaCluster, sidecar: SidecarProcess, topic_name: str, library: Library
) -> None:
    store = ConsistencyContextStore()
    with (
        Reader(f"http://{sidecar.admin}", library) as reader,
        Factory(store, kafka.bootstrap, write_barrier="none") as factory,
    ):
        kafka.lag_everywhere(None)
        create_topic(factory, library, topic_name)
        text = str(store.read())
        assert topic_name not in reader.topics()
        arrival = threading.Timer(LATE_S, kafka.lag_everywhere, [0])
        arrival.start()
        assert topic_name in reader.topics(text)
        arrival.join()
