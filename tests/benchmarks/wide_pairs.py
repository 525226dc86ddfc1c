"""The job `pairs` of `wide.py`: CreateTopics and Metadata for each topic, all pipelined on one connection.

python -m tests.benchmarks.wide_pairs BOOTSTRAP TOPIC ...

The client is raw, because a library chooses the connection and the order. `wide_jobs.py` describes input and output.
"""

import asyncio
import sys
import time

from kio.schema.create_topics.v7.request import CreatableTopic, CreateTopicsRequest
from kio.schema.create_topics.v7.response import CreateTopicsResponse
from kio.schema.errors import ErrorCode
from kio.schema.metadata.v12.request import MetadataRequest, MetadataRequestTopic
from kio.schema.metadata.v12.response import MetadataResponse

from tests.benchmarks.wide_jobs import STEADY, begin, end
from tests.support.address import Address
from tests.support.raw_client import RawConnection
from tests.support.raw_topics import TIMEOUT

BROKER_DEFAULT = -1


def _write(topic):
    wanted = CreatableTopic(
        name=topic, num_partitions=BROKER_DEFAULT, replication_factor=BROKER_DEFAULT, assignments=(), configs=()
    )
    return CreateTopicsRequest(topics=(wanted,), timeout=TIMEOUT)


def _read(topic):
    return MetadataRequest(
        topics=(MetadataRequestTopic(topic_id=None, name=topic),),
        allow_auto_topic_creation=False,
        include_topic_authorized_operations=False,
    )


async def pairs(bootstrap, topics):
    """Every write must succeed. A read may miss its topic, as reads at a broker do."""
    async with await RawConnection.open(Address.parse(bootstrap.split(",")[0])) as connection:
        await connection.ask(_read(STEADY), MetadataResponse)
        began_s = begin()
        for topic in topics:
            await connection.send(_write(topic))
            await connection.send(_read(topic))
        for topic in topics:
            (created,) = (await connection.receive(CreateTopicsResponse)).topics
            assert created.error_code is ErrorCode.none, created
            (found,) = (await connection.receive(MetadataResponse)).topics
            assert found.name == topic, found
        end(job=time.perf_counter() - began_s)


if __name__ == "__main__":
    asyncio.run(pairs(sys.argv[1], sys.argv[2:]))
