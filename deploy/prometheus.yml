# Prometheus of compose.yaml. The metrics: docs/reference/metrics.md.
global:
  scrape_interval: 2s
  evaluation_interval: 2s

rule_files: [monitoring/rules.yaml]

scrape_configs:
  - job_name: sidecar
    static_configs:
      - targets: ["sidecar:9464"]
  - job_name: backend
    static_configs:
      - targets: ["backend:9464"]
  # Down without the profile kafka. Discovery by DNS would log an error for each look-up.
  - job_name: sidecar-kafka
    static_configs:
      - targets: ["sidecar-kafka:9464"]
    # This sidecar may be removed at any time. TidegateDown and the board take a target for a dead sidecar if `up` has
    # the `instance` of a sidecar's metrics, so the metrics get another one.
    metric_relabel_configs:
      - {target_label: instance, replacement: sidecar-kafka}
