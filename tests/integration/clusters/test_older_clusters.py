"""Kafka with ZooKeeper, and the oldest supported versions of KRaft; each test starts a small cluster of its own."""

import asyncio
from functools import partial
from itertools import count

import pytest
from click.testing import CliRunner
from confluent_kafka import Producer

import tidegate
from tests.integration.both_routes import LAG_MS, compare
from tests.support import raw_topics
from tests.support.change_then_use import (
    CASES,
    add_user_then_log_in,
    create_then_use_offsets,
    grant_then_produce_and_consume,
    recreate_then_produce,
)
from tests.support.kafka import KafkaCluster
from tests.support.kafka.slot import SLOT
from tests.support.kafka.zookeeper import ZooKeeperCluster
from tests.support.raw_client import PlainLogin
from tests.support.sidecar import NO_BARRIER, SidecarProcess
from tests.support.sidecar_admin import SidecarAdmin
from tests.support.workload import KINDS
from tests.support.workload.spread import login_settings, run_spread
from tidegate.cli.group import tidegate as command

pytestmark = [pytest.mark.kafka, pytest.mark.nightly, pytest.mark.timeout(900)]

ALICE = PlainLogin.of("alice")


@pytest.fixture(autouse=True)
def no_other_cluster():
    SLOT.close()


def test_change_then_use_and_wait_with_zookeeper(tmp_path):
    """Without configs: brokers describe them from ZooKeeper, so they cannot be asked whether they have applied one."""
    numbers = count()

    def create_and_wait():
        name, late = f"wait-{next(numbers)}", kafka.brokers[kafka.lagging_broker]
        raw_topics.create(kafka.brokers[1], name, [kafka.lagging_broker])
        was_stale = raw_topics.partition(late, name) is None
        assert tidegate.wait(kafka.bootstrap, topics=[name]).offset == -1
        assert raw_topics.partition(late, name) is not None
        return was_stale

    with (
        ZooKeeperCluster() as kafka,
        SidecarProcess(kafka.sasl_bootstrap, settings=login_settings(ALICE, tmp_path)) as sidecar,
    ):
        run = partial(compare, kafka, sidecar, prefix="zookeeper", settle=create_and_wait)
        # After a change of ACLs or users a broker reads all recent notifications, one by one. With more delay or more
        # rounds, it would be later than the sidecar waits.
        run([grant_then_produce_and_consume], lag=partial(kafka.lag, LAG_MS / 25))
        run([recreate_then_produce, create_then_use_offsets], lag=partial(kafka.lag, LAG_MS / 3))
        run([add_user_then_log_in], lag=partial(kafka.lag, LAG_MS / 3), rounds=5)
        assert sum(create_and_wait() for _ in range(5)) > 0
        with pytest.raises(RuntimeError, match="no metadata offset is reported"):
            tidegate.wait(kafka.bootstrap)


@pytest.mark.parametrize("combined", [False, True])
def test_lag_calls_no_broker_of_a_healthy_kafka_3_9_late(combined):
    with KafkaCluster(version="3.9.1", controllers=3, brokers=3, combined=combined) as kafka:
        for _ in range(10):
            table, _, verdict = (
                CliRunner().invoke(command, ["lag", "--bootstrap", kafka.bootstrap]).stdout.partition("Verdict")
            )
            assert ("delay" in table, len(verdict.splitlines())) == (True, 1), table + verdict


@pytest.mark.parametrize(("version", "is_capped"), [("3.3.2", False), ("3.6.2", False), ("3.7.2", True)])
def test_wait_agrees_with_a_producer_on_min_insync_replicas(version, is_capped):
    overrides = {"offsets.topic.replication.factor": 3}
    with KafkaCluster(version=version, controllers=1, brokers=1, overrides=overrides) as kafka:
        raw_topics.create(kafka.brokers[1], "orders", [1], min_insync_replicas="2")
        kafka.wait_caught_up(effective=True)
        errors = []
        producer = Producer({"bootstrap.servers": kafka.bootstrap, "acks": "all", "retries": 0})
        producer.produce("orders", b"", on_delivery=lambda error, _: errors.append(error and error.name()))
        producer.flush(60)
        assert errors == [None if is_capped else "NOT_ENOUGH_REPLICAS"]
        if is_capped:
            (unproven,) = tidegate.wait(kafka.bootstrap, topics=["orders"]).unproven
            assert "offsets.topic.replication.factor is 3, but only 1 broker is live" in unproven
        else:
            with pytest.raises(TimeoutError, match="it must not exceed the replication factor"):
                tidegate.wait(kafka.bootstrap, topics=["orders"], timeout_s=5)


@pytest.mark.parametrize(("version", "has_credentials"), [("3.3.2", False), ("3.7.2", True)])
def test_older_kraft_has_the_full_guarantee(version, has_credentials, tmp_path):
    login = login_settings(ALICE, tmp_path)
    lacking = () if has_credentials else ("scram", "token")
    kinds = [kind for kind in KINDS if not any(word in kind.name for word in lacking)]
    cases = [case for case in CASES if has_credentials or case is not add_user_then_log_in]
    with KafkaCluster(version=version, controllers=1, brokers=2) as kafka:
        with SidecarProcess(kafka.sasl_bootstrap, settings=login) as sidecar:
            settle = partial(kafka.wait_caught_up, effective=True)
            compare(kafka, sidecar, cases, "kraft", settle=settle, lag=partial(kafka.lag, LAG_MS))
            assert SidecarAdmin(sidecar.admin).get("/readyz")[1]["guarantee"] == "full"
        with SidecarProcess(kafka.sasl_bootstrap, settings=login | {"consistency": NO_BARRIER}) as without_barrier:
            direct, through = (
                asyncio.run(run_spread(nodes, rounds=5, copies=5, kinds=kinds, login=ALICE))
                for nodes in (kafka.sasl_brokers, without_barrier.nodes)
            )
    assert not through.write_errors, through.table()
    for kind in kinds:
        total = through.total(kind.name)
        assert (total.reads, total.stale, total.errors.total()) == (10, 0, 0), through.table()
    assert any(direct.total(kind.name).stale for kind in kinds), direct.table()
