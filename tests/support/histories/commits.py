"""Commits an offset on new connections, and never retries.

librdkafka cannot do this for the histories. Its consumer retries the errors that they look for, and its admin client
aborts the process if the connection to a coordinator drops at the wrong moment (librdkafka's issue 4605).
"""

import asyncio
import random

from kio.schema.errors import ErrorCode
from kio.schema.find_coordinator.v4 import FindCoordinatorRequest, FindCoordinatorResponse
from kio.schema.offset_commit.v8 import OffsetCommitRequest, OffsetCommitResponse
from kio.schema.offset_commit.v8.request import OffsetCommitRequestPartition, OffsetCommitRequestTopic

from tests.support.address import Address
from tests.support.raw_client import PlainLogin, RawClientError, RawConnection


def commit(servers, user, topic, partition, *, timeout_s):
    """Returns the error code of a commit, or of the search for its coordinator; raises TimeoutError without either.

    Each topic has a group of its own, so that every broker is the coordinator of some.
    """
    bootstrap = Address.parse(random.choice(servers.split(",")))
    try:
        return asyncio.run(asyncio.wait_for(_commit(bootstrap, PlainLogin.of(user), topic, partition), timeout_s))
    except (OSError, RawClientError) as error:
        raise TimeoutError(f"no response to the commit: {error}") from error


async def _commit(bootstrap, login, topic, partition):
    async with await RawConnection.open(bootstrap, login=login) as connection:
        found = await connection.ask(FindCoordinatorRequest(coordinator_keys=(topic,)), FindCoordinatorResponse)
    (coordinator,) = found.coordinators
    if coordinator.error_code is not ErrorCode.none:
        return coordinator.error_code
    offset = OffsetCommitRequestPartition(partition_index=partition, committed_offset=0, committed_metadata=None)
    topics = (OffsetCommitRequestTopic(name=topic, partitions=(offset,)),)
    request = OffsetCommitRequest(group_id=topic, member_id="", topics=topics)
    async with await RawConnection.open(Address(coordinator.host, coordinator.port), login=login) as connection:
        response = await connection.ask(request, OffsetCommitResponse)
    return response.topics[0].partitions[0].error_code
