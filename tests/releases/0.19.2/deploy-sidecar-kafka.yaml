# The sidecar that compose.yaml starts with `--profile kafka`, in front of Apache Kafka. docs/reference/configuration.md
# describes all keys.
cluster:
  bootstrap_servers: ["kafka-1:9092", "kafka-2:9092", "kafka-3:9092"]

listeners:
  - name: host                      # clients on the host, through published ports
    bind: "0.0.0.0:39092"
    advertised_host: "127.0.0.1"
    node_ports: "39101-39103"
  - name: containers                # clients in other containers
    bind: "0.0.0.0:29092"
    advertised_host: "sidecar-kafka"
    node_ports: "29101-29103"

limits:
  drain_timeout_ms: 10000           # keep this below stop_grace_period in compose.yaml

admin:
  bind: "0.0.0.0:9464"
  allow_remote_without_token: true  # compose.yaml publishes this port only on the host's loopback address
