"""Runs a replica of the metadata log: the driver of `backend.raft`, its storage, and its messages on the wire.

Read `driver` first. When a follower fetches, `requests` turns the replica's message into a Kafka request, which
`connection_pool` sends. `responses` and `log_batches` decode the response. The replica orders an append, which
`async_storage` executes with `storage_effects`. `metadata_log` passes the committed records to the node.

    the quorum's state       describe_quorum, health
    trimming the log         snapshots
    sharing the event loop   turns, coalesced_call
    the log's name           metadata_partition
"""
