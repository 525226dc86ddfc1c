"""Finding the cluster and its brokers."""
