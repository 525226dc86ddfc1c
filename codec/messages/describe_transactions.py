"""DescribeTransactions (65): the state of transactional ids, from their coordinator."""

from tidegate.codec.api_keys import ApiKey
from tidegate.codec.schema import INT16, INT32, INT64, STRING, array, field, request, response

REQUEST = request(ApiKey.DESCRIBE_TRANSACTIONS, "0", array("transactional_ids", STRING), flexible="0+")

RESPONSE = response(
    ApiKey.DESCRIBE_TRANSACTIONS,
    "0",
    field("throttle_time_ms", INT32),
    array(
        "transaction_states",
        field("error_code", INT16),
        field("transactional_id", STRING),
        field("transaction_state", STRING),
        field("transaction_timeout_ms", INT32),
        field("transaction_start_time_ms", INT64),
        field("producer_id", INT64),
        field("producer_epoch", INT16),
        array("topics", field("topic", STRING), array("partitions", INT32)),
    ),
    flexible="0+",
)
