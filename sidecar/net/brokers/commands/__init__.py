"""The Kafka client that Tidegate's commands use to query a cluster without a running sidecar.

`cluster_client` uses the same probes and the same discovery as the sidecar. `waiter` waits until all brokers have
caught up with the metadata log, and `topic_waiter` checks its topics. `late_brokers` names the late brokers.
"""
