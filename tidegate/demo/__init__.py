"""The demo: a cluster with a lagging broker, a sidecar, and `tidegate.workload` with and without the sidecar.

runner       runs the demo
environment  starts and stops the cluster and the sidecars
workers      which changes are made and when, directly and through each sidecar
results      the counts of all routes
display      the output
"""
