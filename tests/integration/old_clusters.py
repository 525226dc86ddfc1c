"""The old versions of Kafka that the tests run, and the result of an admin call."""

from tests.support.waiting import PATIENCE_S
from tidegate.codec.api_keys import ApiKey


def result_of(futures):
    (future,) = futures.values()
    return future.result(PATIENCE_S)


OLD = {ApiKey.API_VERSIONS: 1, ApiKey.METADATA: 5, ApiKey.DESCRIBE_CLUSTER: None, ApiKey.DESCRIBE_QUORUM: None}
