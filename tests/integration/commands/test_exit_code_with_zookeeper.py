"""With ZooKeeper, `run -- COMMAND` succeeds once every broker shows what can be read back."""

import pytest

from tests.integration.commands.topic_job import running
from tests.support import raw_topics
from tests.support.kafka.slot import SLOT
from tests.support.kafka.zookeeper import ZooKeeperCluster
from tests.support.waiting import PATIENCE_S

pytestmark = [pytest.mark.kafka, pytest.mark.timeout(400)]


def test_an_ordinary_job_succeeds_with_a_warning_for_its_config(tmp_path):
    SLOT.close()
    with ZooKeeperCluster() as cluster:
        cluster.lag(4000)
        with running(cluster, tmp_path, "orders", job="ordinary") as process:
            code, errors = process.wait(PATIENCE_S + 60), process.stderr.read()
        assert (code, "no login can confirm them" in errors) == (0, True), errors
        assert raw_topics.partition(cluster.brokers[2], "orders") is not None
