# Prometheus of compose.yaml. The metrics: docs/operate.md.
global:
  scrape_interval: 2s
  evaluation_interval: 2s

rule_files: [/etc/prometheus/rules.yaml]

scrape_configs:
  - job_name: sidecar
    static_configs:
      - targets: ["sidecar:9464"]
  - job_name: backend
    static_configs:
      - targets: ["backend:9464"]
  # By DNS, so that there is no failing target without the profile.
  - job_name: sidecar-kafka
    dns_sd_configs:
      - names: [sidecar-kafka]
        type: A
        port: 9464
        refresh_interval: 10s
