# The sidecar of compose.yaml, in front of the metadata backend. docs/reference/configuration.md describes all keys.
cluster:
  bootstrap_servers: ["backend:9092", "backend:9093", "backend:9094"]

listeners:
  - name: host                      # clients on the host, through published ports
    bind: "0.0.0.0:19092"
    advertised_host: "127.0.0.1"
    node_ports: "19101-19103"
  - name: containers                # clients in other containers
    bind: "0.0.0.0:29092"
    advertised_host: "sidecar"
    node_ports: "29101-29103"

limits:
  drain_timeout_ms: 10000           # keep this below stop_grace_period in compose.yaml

admin:
  bind: "0.0.0.0:9464"
  allow_remote_without_token: true  # compose.yaml publishes this port only on the host's loopback address
