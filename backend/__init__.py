"""The backend: a Kafka cluster for metadata only, with controllers, brokers that lag on demand, and ConsistencyState.

`metadata` has the records, the image and the handlers of requests; `raft` the rules of the quorum; `storage` its files;
`net` the connections, controllers and brokers. `cluster` composes the nodes of a process, `app` runs them.
`settings_from_config` derives the `cluster_settings`, and `failures` explains what an operator can repair.
"""
