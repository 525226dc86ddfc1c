"""The handlers of metadata writes, which the active controller calls.

Read `dispatch` first; `write` has the arguments and the result of every handler. For CreateTopics, `topics` validates
the request against the image, and `placement` chooses the replicas. `partition_records` and `config_changes` build the
records, which the controller commits before it responds.

    other handlers    partitions, configs, acls, quotas, scram, tokens, features, elections, reassignments
    brokers' state    registrations; `partition_changes` moves leaders for that, and for elections and reassignments
"""
