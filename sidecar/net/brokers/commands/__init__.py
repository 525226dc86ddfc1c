"""The commands' client, which asks a cluster without a running sidecar.

`cluster_client` drives the same probes and discovery as the sidecar. `waiter` waits until all brokers have caught up.
"""
