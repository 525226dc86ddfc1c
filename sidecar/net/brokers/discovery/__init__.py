"""Finding the cluster and its brokers.

`discovery` keeps asking for the cluster's `description`. `bootstrap_watch` notices a name that leads to a new cluster.
"""
