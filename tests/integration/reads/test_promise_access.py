"""Reads of ACLs wait until the written ACLs are effective, and for nothing else."""

import asyncio
from pathlib import Path

import pytest
from kio.schema.errors import ErrorCode

from tests.support.kafka import KafkaCluster
from tests.support.raw_client import PlainLogin, RawClientError, RawConnection
from tests.support.sidecar import NO_BARRIER, SidecarProcess
from tests.support.sidecar_admin import SidecarAdmin
from tests.support.workload.acls import erase_acls, read_acl, write_acls
from tests.support.workload.exchange import FRESH
from tests.support.workload.spread import login_settings

pytestmark = pytest.mark.kafka

ALICE = PlainLogin.of("alice", pinned=True)
UNREADABLE = b"\0\0\0\x0d\0\x0c\0\x04\0\0\0\x07\xff\xff\0\xff\xff"
"""A truncated Heartbeat request: the sidecar forwards it unread, and the broker closes the connection."""


async def test_connection_closed_by_its_broker_delays_no_other_reads(
    kafka: KafkaCluster, tmp_path: Path, topic_name: str
) -> None:
    write, read, erase = write_acls([topic_name]), read_acl(topic_name, present=True), erase_acls([topic_name])
    settings = login_settings(ALICE, tmp_path) | {"consistency": NO_BARRIER}
    with SidecarProcess(kafka.sasl_bootstrap, settings=settings) as sidecar:
        admin = SidecarAdmin(sidecar.admin)
        node = sidecar.nodes[kafka.lagging_broker]
        async with await RawConnection.open(node, login=ALICE) as reader:
            assert write.errors(await reader.ask(write.request, write.response_type)) == [ErrorCode.none]
            assert read.judge(await reader.ask(read.request, read.response_type)) == FRESH
            await asyncio.to_thread(kafka.pause_feed)
            async with await RawConnection.open(node, login=ALICE) as other:
                await other.send_bytes(UNREADABLE)
                with pytest.raises(RawClientError, match="the peer closed the connection"):
                    await other.receive_frame()
            ended = {"side": "client", "cause": "broker_closed"}
            assert await asyncio.to_thread(admin.metric, "tidegate_connections_closed_total", **ended) == 1
            assert read.judge(await reader.ask(read.request, read.response_type)) == FRESH
            await asyncio.to_thread(kafka.lag, 0)
            await reader.ask(erase.request, erase.response_type)
