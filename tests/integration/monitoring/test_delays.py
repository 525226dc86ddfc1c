"""A broker of the backend shows each change late, and a sidecar with default probes names it."""

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from tests.support.backend import BackendThread, steady
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_admin import SidecarAdmin
from tests.support.waiting import PATIENCE_S
from tidegate.backend.cluster_settings import embedded
from tidegate.sidecar.core.cluster.lateness.delays import LATE_MS

pytestmark = pytest.mark.slow

WRITES_MAX = 60
"""Three are enough, unless the machine pauses: then a write gives no sample, or a longer one."""


def test_writes_show_which_broker_is_late():
    with BackendThread(steady(embedded())) as cluster:
        cluster.lag(200, broker=3)
        with SidecarProcess(
            str(cluster.bootstrap), settings={"consistency": {"write_barrier": "effective"}}
        ) as sidecar:
            admin = SidecarAdmin(sidecar.admin)
            client = AdminClient({"bootstrap.servers": str(sidecar.bootstrap), "log_level": 0})
            for number in range(WRITES_MAX):
                (created,) = client.create_topics([NewTopic(f"topic-{number}", 1)]).values()
                created.result(PATIENCE_S)
                delays = {row["node_id"]: row["delay_ms"] for row in admin.rows("/brokers")}
                if number >= 2 and None not in delays.values() and delays[3] > LATE_MS > max(delays[1], delays[2]):
                    break
            else:
                pytest.fail(f"broker 3 does not stand out: {delays}")
            prompt = admin.metric("tidegate_broker_delay_seconds_bucket", node_id="3", le="0.1")
            assert admin.metric("tidegate_broker_delay_seconds_count", node_id="3") - prompt >= 2
            assert admin.metric("tidegate_broker_delay_seconds_sum", node_id="3") > 0.2
