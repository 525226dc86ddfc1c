"""Where reads go while a broker is slow or hangs, and that reads succeed after the cluster has lost its log.

The gateway sees where each read goes, so no test judges a time.
"""

import pytest

from tests.support import raw_topics
from tests.support import slow_broker_cases as cases
from tests.support.backend import BackendThread
from tests.support.compose_backend import ComposeBackend, first_read
from tests.support.gateway import Gateway
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_admin import SidecarAdmin
from tests.support.slow_broker_cases import SLOW, Reader, new_topic

pytestmark = pytest.mark.slow

READS = 12
STRAY_READS_MAX = 3
"""After a pause of the machine all brokers look slow, so a read may go to any of them."""
SILENCE_MS = 3000
"""A watched sidecar probes every second, so by then a probe is overdue."""


@pytest.fixture
def backend():
    with BackendThread() as cluster:
        yield cluster


def assert_avoids_slow_broker(brokers, case):
    with Gateway(brokers) as gateway, SidecarProcess(gateway.bootstrap) as sidecar:
        reader = case(gateway, sidecar.nodes, READS)
    reached = gateway.requests_with(reader.client_id)
    assert reader.missed == 0
    assert reached.total() >= READS
    assert reached[SLOW] <= STRAY_READS_MAX, reached


def assert_avoids_hung_broker(brokers):
    with Gateway(brokers) as gateway, SidecarProcess(gateway.bootstrap) as sidecar:
        admin = SidecarAdmin(sidecar.admin)
        topic = new_topic(sidecar.nodes[SLOW])
        with Reader(sidecar.nodes[SLOW]) as reader:
            reader.read(topic)
            gateway.delay(SLOW, None)
            with Reader(gateway.nodes[SLOW], timeout_s=0.5) as direct, pytest.raises(TimeoutError):
                direct.read(topic)
            admin.wait_until(lambda: admin.broker(SLOW)["probe_age_ms"] > SILENCE_MS, "the broker answers probes")
            reader.reset()
            reader.read(topic, READS)
        assert reader.missed == 0
        assert gateway.requests_with(reader.client_id)[SLOW] == 0
        assert raw_topics.partition(sidecar.nodes[SLOW], topic), "a new connection is served too"


@pytest.mark.ci
@pytest.mark.kafka
def test_parked_fetch_is_not_load(kafka):
    assert_avoids_slow_broker(kafka.brokers, cases.beside_consumer)


@pytest.mark.kafka
@pytest.mark.parametrize("case", [cases.after_other_client, cases.at_slow_broker])
def test_slow_kafka_broker(kafka, case):
    assert_avoids_slow_broker(kafka.brokers, case)


@pytest.mark.parametrize("case", [cases.after_other_client, pytest.param(cases.at_slow_broker, marks=pytest.mark.ci)])
def test_slow_backend_broker(backend, case):
    assert_avoids_slow_broker(backend.nodes, case)


@pytest.mark.kafka
def test_hung_kafka_broker(kafka):
    assert_avoids_hung_broker(kafka.brokers)


def test_hung_backend_broker(backend):
    assert_avoids_hung_broker(backend.nodes)


@pytest.mark.ci
def test_restart_with_empty_log(tmp_path):
    with ComposeBackend(tmp_path) as backend, SidecarProcess(backend.bootstrap) as sidecar:
        backend.grow_log()
        lost = new_topic(sidecar.bootstrap)
        assert raw_topics.partition(sidecar.bootstrap, lost)
        backend.restart()
        assert first_read(sidecar.bootstrap, lost) is None
        created = new_topic(sidecar.bootstrap)
        assert all(first_read(address, created) for address in sidecar.nodes.values())
