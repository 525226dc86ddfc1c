apiVersion: v2
name: tidegate
description: An application with the Tidegate sidecar, which ends stale Kafka metadata
type: application
version: 0.19.2
appVersion: 0.19.2
kubeVersion: ">=1.29.0-0"
