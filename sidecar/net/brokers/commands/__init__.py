"""The commands' client, which asks a cluster without a running sidecar."""
