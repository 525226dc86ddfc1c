# The sidecar of compose.yaml's profile kafka, in front of Apache Kafka. All keys: docs/reference/configuration.md.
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
  drain_timeout_ms: 10000           # below stop_grace_period

admin:
  bind: "0.0.0.0:9464"
