# Prometheus of compose.yaml. The metrics: docs/operate.md.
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
  # Down without the profile kafka, which raises no alert. Discovery by DNS would log an error for each look-up.
  - job_name: sidecar-kafka
    static_configs:
      - targets: ["sidecar-kafka:9464"]
