# `promtool test rules deploy/monitoring/rules.test.yaml`: when each alert fires, and that it does not fire before.
# As in real scrapes, samples fall between the evaluations, hence the interval of 59 s. Prometheus 2 counts a sample at
# the very start of a range, and Prometheus 3 does not.
rule_files: [rules.yaml]
evaluation_interval: 1m
tests:
  - name: TidegateDown
    interval: 59s
    input_series:
      - {series: 'up{job="kafka-sidecar", instance="app-1:9464"}', values: "1 0+0x9"}
      - {series: 'tidegate_build_info{job="kafka-sidecar", instance="app-1:9464", version="1"}', values: "1 _x9"}
    promql_expr_test:
      - {eval_time: 1m, expr: 'ALERTS{alertstate="firing"}'}
      - eval_time: 3m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - labels: 'ALERTS{alertname="TidegateDown", alertstate="firing", severity="critical", job="kafka-sidecar", instance="app-1:9464"}'
            value: 1

  - name: TidegateNotReady
    interval: 59s
    input_series:
      - {series: 'tidegate_ready{job="kafka-sidecar", instance="app-1:9464"}', values: "1 0+0x9"}
    promql_expr_test:
      - {eval_time: 1m, expr: 'ALERTS{alertstate="firing"}'}
      - eval_time: 2m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - labels: 'ALERTS{alertname="TidegateNotReady", alertstate="firing", severity="critical", job="kafka-sidecar", instance="app-1:9464"}'
            value: 1

  - name: TidegateGuaranteeReduced
    interval: 59s
    input_series:
      - {series: 'tidegate_guarantee{job="kafka-sidecar", instance="app-1:9464"}', values: "1 0.5x9"}
    promql_expr_test:
      - {eval_time: 5m, expr: 'ALERTS{alertstate="firing"}'}
      - eval_time: 6m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - labels: 'ALERTS{alertname="TidegateGuaranteeReduced", alertstate="firing", severity="warning", job="kafka-sidecar", instance="app-1:9464"}'
            value: 1

  - name: TidegateNewConnectionsFail
    interval: 59s
    input_series:
      - {series: 'tidegate_brokers_failing_new_connections{job="kafka-sidecar", instance="app-1:9464"}', values: "0 1 3x5 0"}
    promql_expr_test:
      - {eval_time: 5m, expr: 'ALERTS{alertstate="firing"}'}
      - eval_time: 6m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - labels: 'ALERTS{alertname="TidegateNewConnectionsFail", alertstate="firing", severity="critical", job="kafka-sidecar", instance="app-1:9464"}'
            value: 1
      - {eval_time: 8m, expr: 'ALERTS{alertstate="firing"}'}

  - name: TidegateBrokerDown
    interval: 59s
    input_series:
      - {series: 'tidegate_build_info{job="kafka-sidecar", instance="app-1:9464", version="1"}', values: "1+0x90"}
      - {series: 'tidegate_broker_up{job="kafka-sidecar", instance="app-1:9464", node_id="2"}', values: "1 0+0x9 stale"}
      # Kafka 3.9 fenced this broker between two scrapes. The sidecar app-2 has gone, which says nothing about brokers.
      - {series: 'tidegate_broker_up{job="kafka-sidecar", instance="app-1:9464", node_id="3"}', values: "1 1 stale"}
      - {series: 'tidegate_broker_up{job="kafka-sidecar", instance="app-2:9464", node_id="3"}', values: "1 1 stale"}
      # Unregistered, in a cluster that lists fenced brokers.
      - {series: 'tidegate_build_info{job="kafka-sidecar", instance="app-3:9464"}', values: "1x90"}
      - {series: 'tidegate_lists_fenced_brokers{job="kafka-sidecar", instance="app-3:9464"}', values: "1x90"}
      - {series: 'tidegate_broker_up{job="kafka-sidecar", instance="app-3:9464", node_id="3"}', values: "1 0 stale"}
      # Restarted within four minutes, with Kafka 4 and 3.9; crashing again and again.
      - {series: 'tidegate_broker_up{job="kafka-sidecar", instance="app-1:9464", node_id="4"}', values: "1 0x3 1x85"}
      - {series: 'tidegate_broker_up{job="kafka-sidecar", instance="app-1:9464", node_id="5"}', values: "1 stale _x3 1x85"}
      - {series: 'tidegate_broker_up{job="kafka-sidecar", instance="app-1:9464", node_id="6"}', values: "1 1 0 1 0 1 0 1 0 1x80"}
    promql_expr_test:
      - {eval_time: 6m, expr: 'ALERTS{alertstate="firing", alertname!="TidegateBrokerFlapping"}'}
      - eval_time: 7m
        expr: ALERTS{alertstate="firing", alertname!="TidegateBrokerFlapping"}
        exp_samples:
          - labels: 'ALERTS{alertname="TidegateBrokerDown", alertstate="firing", severity="warning", job="kafka-sidecar", instance="app-1:9464", node_id="2"}'
            value: 1
      - eval_time: 8m
        expr: ALERTS{alertstate="firing", alertname!="TidegateBrokerFlapping"}
        exp_samples:
          - labels: 'ALERTS{alertname="TidegateBrokerDown", alertstate="firing", severity="warning", job="kafka-sidecar", instance="app-1:9464", node_id="2"}'
            value: 1
          - labels: 'ALERTS{alertname="TidegateBrokerDown", alertstate="firing", severity="warning", job="kafka-sidecar", instance="app-1:9464", node_id="3"}'
            value: 1
          - labels: 'ALERTS{alertname="TidegateBrokerDown", alertstate="firing", severity="warning", job="kafka-sidecar", instance="app-1:9464", node_id="6"}'
            value: 1
      - {eval_time: 80m, expr: 'ALERTS{alertstate="firing"}'}

  - name: TidegateBrokerFlapping
    interval: 59s
    input_series:
      - {series: 'tidegate_broker_up{job="kafka-sidecar", instance="app-1:9464", node_id="2"}', values: "1 0x2 1x4 0x2 1x4 0x2 1x10"}
      # Restarted twice.
      - {series: 'tidegate_broker_up{job="kafka-sidecar", instance="app-1:9464", node_id="3"}', values: "1 0x2 1x4 0x2 1x18"}
    promql_expr_test:
      - {eval_time: 16m, expr: 'ALERTS{alertstate="firing"}'}
      - eval_time: 17m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - labels: 'ALERTS{alertname="TidegateBrokerFlapping", alertstate="firing", severity="warning", job="kafka-sidecar", instance="app-1:9464", node_id="2"}'
            value: 1
      - {eval_time: 29m, expr: 'ALERTS{alertstate="firing"}'}

  - name: TidegateBrokerFenced
    interval: 59s
    input_series:
      - {series: 'tidegate_broker_fenced{job="kafka-sidecar", instance="app-1:9464", node_id="2"}', values: "0 1x6 0"}
      - {series: 'tidegate_broker_up{job="kafka-sidecar", instance="app-1:9464", node_id="2"}', values: "1x8"}
      # Restarted; an idle sidecar learns later that it is unfenced.
      - {series: 'tidegate_broker_fenced{job="kafka-sidecar", instance="app-1:9464", node_id="3"}', values: "0 1x5 0 0"}
      - {series: 'tidegate_broker_up{job="kafka-sidecar", instance="app-1:9464", node_id="3"}', values: "1 0x3 1x3"}
    promql_expr_test:
      - {eval_time: 5m, expr: 'ALERTS{alertstate="firing"}'}
      - eval_time: 6m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - labels: 'ALERTS{alertname="TidegateBrokerFenced", alertstate="firing", severity="warning", job="kafka-sidecar", instance="app-1:9464", node_id="2"}'
            value: 1
      - {eval_time: 8m, expr: 'ALERTS{alertstate="firing"}'}

  - name: TidegateBrokerBehind
    interval: 59s
    input_series:
      - {series: 'tidegate_broker_lag_seconds{job="kafka-sidecar", instance="app-1:9464", node_id="2"}', values: "0 9 11 2 11 2 11x5"}
      # It was paused once.
      - {series: 'tidegate_broker_lag_seconds{job="kafka-sidecar", instance="app-1:9464", node_id="3"}', values: "0 11 0x8"}
    promql_expr_test:
      - {eval_time: 5m, expr: 'ALERTS{alertstate="firing"}'}
      - eval_time: 6m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - labels: 'ALERTS{alertname="TidegateBrokerBehind", alertstate="firing", severity="warning", job="kafka-sidecar", instance="app-1:9464", node_id="2"}'
            value: 1

  - name: TidegateAllBrokersBehind
    interval: 59s
    input_series:
      - {series: 'tidegate_lag_relative{job="kafka-sidecar", instance="app-1:9464"}', values: "0x8"}
      - {series: 'tidegate_broker_lag_seconds{job="kafka-sidecar", instance="app-1:9464", node_id="1"}', values: "0 11x6 0"}
      - {series: 'tidegate_broker_lag_seconds{job="kafka-sidecar", instance="app-1:9464", node_id="2"}', values: "0 15x6 0"}
      # A healthy Kafka 3.9.
      - {series: 'tidegate_lag_relative{job="kafka-sidecar", instance="app-2:9464"}', values: "0x8"}
      - {series: 'tidegate_broker_lag_seconds{job="kafka-sidecar", instance="app-2:9464", node_id="1"}', values: "0.5x8"}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertstate="firing"}'}
      - eval_time: 5m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - labels: 'ALERTS{alertname="TidegateAllBrokersBehind", alertstate="firing", severity="warning", job="kafka-sidecar", instance="app-1:9464"}'
            value: 1
      - {eval_time: 8m, expr: 'ALERTS{alertstate="firing"}'}

  - name: TidegateBrokerLate
    interval: 59s
    input_series:
      # Late for nine minutes, with an estimate that falls below half a second after five.
      - {series: 'tidegate_broker_typical_delay_seconds{job="kafka-sidecar", instance="app-1:9464", node_id="5"}', values: "0.6x4 0.4x3 0x40"}
      # Late at one measurement, which lasts until the next; and healthy.
      - {series: 'tidegate_broker_typical_delay_seconds{job="kafka-sidecar", instance="app-1:9464", node_id="2"}', values: "0x14 2x3 0x30"}
      - {series: 'tidegate_broker_typical_delay_seconds{job="kafka-sidecar", instance="app-1:9464", node_id="1"}', values: "0.01x49"}
      # Slightly late from the twentieth minute on.
      - {series: 'tidegate_broker_typical_delay_seconds{job="kafka-sidecar", instance="app-1:9464", node_id="3"}', values: "0x20 0.2x28"}
    promql_expr_test:
      - eval_time: 6m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - labels: 'ALERTS{alertname="TidegateBrokerLate", alertstate="firing", severity="warning", job="kafka-sidecar", node_id="5"}'
            value: 1
      - {eval_time: 9m, expr: 'ALERTS{alertstate="firing"}'}
      - {eval_time: 18m, expr: 'ALERTS{alertstate="firing"}'}
      - {eval_time: 30m, expr: 'ALERTS{alertstate="firing"}'}
      - eval_time: 36m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - labels: 'ALERTS{alertname="TidegateBrokerLate", alertstate="firing", severity="warning", job="kafka-sidecar", node_id="3"}'
            value: 1

  - name: TidegateReadsTimeOut
    interval: 59s
    input_series:
      - {series: 'tidegate_holds_total{job="kafka-sidecar", instance="app-1:9464", api="Metadata", why="own write", outcome="error"}', values: "1 1 2x9"}
      - {series: 'tidegate_holds_total{job="kafka-sidecar", instance="app-1:9464", api="Metadata", why="own write", outcome="proven"}', values: "0+9x9"}
    promql_expr_test:
      - {eval_time: 1m, expr: 'ALERTS{alertstate="firing"}'}
      - eval_time: 2m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - labels: 'ALERTS{alertname="TidegateReadsTimeOut", alertstate="firing", severity="warning", job="kafka-sidecar", instance="app-1:9464", api="Metadata"}'
            value: 1

  - name: TidegateReadsMayBeStale
    interval: 59s
    input_series:
      - {series: 'tidegate_requests_total{job="kafka-sidecar", instance="app-1:9464", api="Metadata", decision="unproven"}', values: "0 0 1x9"}
      - {series: 'tidegate_requests_total{job="kafka-sidecar", instance="app-1:9464", api="Metadata", decision="route"}', values: "0+9x9"}
      - {series: 'tidegate_broker_lag_seconds{job="kafka-sidecar", instance="app-1:9464", node_id="2"}', values: "0 2 2 0x8"}
      # A garbage collection.
      - {series: 'tidegate_requests_total{job="kafka-sidecar", instance="app-2:9464", api="Metadata", decision="unproven"}', values: "0 0 1x9"}
      - {series: 'tidegate_broker_lag_seconds{job="kafka-sidecar", instance="app-2:9464", node_id="2"}', values: "0 0 0.25 0x8"}
    promql_expr_test:
      - {eval_time: 1m, expr: 'ALERTS{alertstate="firing"}'}
      - eval_time: 2m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - labels: 'ALERTS{alertname="TidegateReadsMayBeStale", alertstate="firing", severity="warning", job="kafka-sidecar", instance="app-1:9464", api="Metadata"}'
            value: 1

  - name: TidegateDataDelayed
    interval: 59s
    input_series:
      - {series: 'tidegate_head_of_line_seconds_sum{job="kafka-sidecar", instance="app-1:9464", api="Fetch"}', values: "0+12x15"}
      - {series: 'tidegate_head_of_line_seconds_sum{job="kafka-sidecar", instance="app-1:9464", api="Metadata"}', values: "0+60x15"}
      - {series: 'tidegate_head_of_line_seconds_sum{job="kafka-sidecar", instance="app-1:9464", api="Produce"}', values: "0+3x15"}
    promql_expr_test:
      - {eval_time: 5m, expr: 'ALERTS{alertstate="firing"}'}
      - eval_time: 12m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - labels: 'ALERTS{alertname="TidegateDataDelayed", alertstate="firing", severity="warning", job="kafka-sidecar", instance="app-1:9464", api="Fetch"}'
            value: 1

  - name: TidegateWriteBarrierGivenUp
    interval: 59s
    input_series:
      - {series: 'tidegate_write_barrier_given_up_total{job="kafka-sidecar", instance="app-1:9464", node_id="2", cause="late"}', values: "0 0 1x9"}
    promql_expr_test:
      - {eval_time: 1m, expr: 'ALERTS{alertstate="firing"}'}
      - eval_time: 2m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - labels: 'ALERTS{alertname="TidegateWriteBarrierGivenUp", alertstate="firing", severity="warning", job="kafka-sidecar", instance="app-1:9464", node_id="2"}'
            value: 1

  - name: TidegateBrokerWithoutPort
    interval: 59s
    input_series:
      - {series: 'tidegate_brokers_without_port{job="kafka-sidecar", instance="app-1:9464"}', values: "0 1x9"}
    promql_expr_test:
      - {eval_time: 1m, expr: 'ALERTS{alertstate="firing"}'}
      - eval_time: 2m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - labels: 'ALERTS{alertname="TidegateBrokerWithoutPort", alertstate="firing", severity="critical", job="kafka-sidecar", instance="app-1:9464"}'
            value: 1

  - name: TidegateLimitReached
    interval: 59s
    input_series:
      - {series: 'tidegate_connections_closed_total{job="kafka-sidecar", instance="app-1:9464", side="client", cause="too_many_held"}', values: "0 0 1x9"}
      - {series: 'tidegate_connections_closed_total{job="kafka-sidecar", instance="app-1:9464", side="client", cause="client_closed"}', values: "0+9x9"}
    promql_expr_test:
      - {eval_time: 1m, expr: 'ALERTS{alertstate="firing"}'}
      - eval_time: 2m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - labels: 'ALERTS{alertname="TidegateLimitReached", alertstate="firing", severity="warning", job="kafka-sidecar", instance="app-1:9464", cause="too_many_held"}'
            value: 1

  - name: TidegateCertificateEnds
    interval: 59s
    input_series:
      - {series: 'tidegate_certificate_expiration_timestamp_seconds{job="kafka-sidecar", instance="app-1:9464", file="own.pem"}', values: "604920x9"}
    promql_expr_test:
      - {eval_time: 2m, expr: 'ALERTS{alertstate="firing"}'}
      - eval_time: 4m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - labels: 'ALERTS{alertname="TidegateCertificateEnds", alertstate="firing", severity="warning", job="kafka-sidecar", instance="app-1:9464", file="own.pem"}'
            value: 1

  - name: TidegateBrokerCertificateEnds
    interval: 59s
    input_series:
      - {series: 'tidegate_broker_certificate_expiration_timestamp_seconds{job="kafka-sidecar", instance="app-1:9464", node_id="1"}', values: "3600x9"}
      - {series: 'tidegate_broker_certificate_ending{job="kafka-sidecar", instance="app-1:9464", node_id="1"}', values: "0 0 1x7"}
    promql_expr_test:
      - {eval_time: 2m, expr: 'ALERTS{alertstate="firing"}'}
      - eval_time: 3m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - labels: 'ALERTS{alertname="TidegateBrokerCertificateEnds", alertstate="firing", severity="warning", job="kafka-sidecar", instance="app-1:9464", node_id="1"}'
            value: 1

  - name: TidegateReloadRefused
    interval: 59s
    input_series:
      - {series: 'tidegate_reloads_total{job="kafka-sidecar", instance="app-1:9464", outcome="refused"}', values: "0 0 1x9"}
      - {series: 'tidegate_reloads_total{job="kafka-sidecar", instance="app-1:9464", outcome="done"}', values: "0 1x9"}
      - {series: 'tidegate_last_reload_refused{job="kafka-sidecar", instance="app-1:9464"}', values: "0 0 1x9"}
    promql_expr_test:
      - {eval_time: 1m, expr: 'ALERTS{alertstate="firing"}'}
      - eval_time: 2m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - labels: 'ALERTS{alertname="TidegateReloadRefused", alertstate="firing", severity="warning", job="kafka-sidecar", instance="app-1:9464", outcome="refused"}'
            value: 1

  - name: TidegateAuditEventsLost
    interval: 59s
    input_series:
      - {series: 'tidegate_audit_events_lost_total{job="kafka-sidecar", instance="app-1:9464"}', values: "0 0 7x9"}
    promql_expr_test:
      - {eval_time: 1m, expr: 'ALERTS{alertstate="firing"}'}
      - eval_time: 2m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - labels: 'ALERTS{alertname="TidegateAuditEventsLost", alertstate="firing", severity="warning", job="kafka-sidecar", instance="app-1:9464"}'
            value: 1

  - name: TidegateLogLinesDropped
    interval: 59s
    input_series:
      - {series: 'tidegate_log_lines_dropped_total{job="kafka-sidecar", instance="app-1:9464"}', values: "0 0 7x9"}
    promql_expr_test:
      - {eval_time: 1m, expr: 'ALERTS{alertstate="firing"}'}
      - eval_time: 2m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - labels: 'ALERTS{alertname="TidegateLogLinesDropped", alertstate="firing", severity="warning", job="kafka-sidecar", instance="app-1:9464"}'
            value: 1

  - name: TidegateInternalError
    interval: 59s
    input_series:
      - {series: 'tidegate_internal_errors_total{job="kafka-sidecar", instance="app-1:9464"}', values: "0 0 1x9"}
    promql_expr_test:
      - {eval_time: 1m, expr: 'ALERTS{alertstate="firing"}'}
      - eval_time: 2m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - labels: 'ALERTS{alertname="TidegateInternalError", alertstate="firing", severity="warning", job="kafka-sidecar", instance="app-1:9464"}'
            value: 1

  - name: TidegateBackendDown
    interval: 59s
    input_series:
      - {series: 'up{job="backend", instance="meta-1:9464"}', values: "1 0x9"}
      - {series: 'tidegate_backend_head_offset{job="backend", instance="meta-1:9464"}', values: "7 stale"}
    promql_expr_test:
      - {eval_time: 1m, expr: 'ALERTS{alertstate="firing"}'}
      - eval_time: 2m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - labels: 'ALERTS{alertname="TidegateBackendDown", alertstate="firing", severity="critical", job="backend", instance="meta-1:9464"}'
            value: 1

  - name: TidegateBackendNoLeader
    interval: 59s
    input_series:
      - {series: 'tidegate_backend_has_leader{job="backend", instance="meta-1:9464", node_id="1"}', values: "1 0x9"}
      # Scraped during an ordinary election.
      - {series: 'tidegate_backend_has_leader{job="backend", instance="meta-1:9464", node_id="2"}', values: "1 0 1x8"}
    promql_expr_test:
      - {eval_time: 1m, expr: 'ALERTS{alertstate="firing"}'}
      - eval_time: 2m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - labels: 'ALERTS{alertname="TidegateBackendNoLeader", alertstate="firing", severity="critical", job="backend", instance="meta-1:9464", node_id="1"}'
            value: 1

  - name: TidegateBackendLeaderChanges
    interval: 59s
    input_series:
      - {series: 'tidegate_backend_leader_epoch{job="backend", instance="meta-1:9464", node_id="1"}', values: "40+1x9"}
      # A new node learns the epoch in one step.
      - {series: 'tidegate_backend_leader_epoch{job="backend", instance="meta-1:9464", node_id="2"}', values: "0 41+1x8"}
    promql_expr_test:
      - {eval_time: 5m, expr: 'ALERTS{alertstate="firing"}'}
      - eval_time: 6m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - labels: 'ALERTS{alertname="TidegateBackendLeaderChanges", alertstate="firing", severity="warning", job="backend"}'
            value: 1

  - name: TidegateBackendSlowDisk
    interval: 59s
    input_series:
      - {series: 'tidegate_backend_sync_duration_seconds_bucket{job="backend", instance="meta-1:9464", node_id="1", le="0.5"}', values: "0+90x15"}
      - {series: 'tidegate_backend_sync_duration_seconds_bucket{job="backend", instance="meta-1:9464", node_id="1", le="1.0"}', values: "0+100x15"}
      - {series: 'tidegate_backend_sync_duration_seconds_bucket{job="backend", instance="meta-1:9464", node_id="1", le="+Inf"}', values: "0+100x15"}
      # Slow for one minute.
      - {series: 'tidegate_backend_sync_duration_seconds_bucket{job="backend", instance="meta-1:9464", node_id="2", le="0.5"}', values: "0 0+100x14"}
      - {series: 'tidegate_backend_sync_duration_seconds_bucket{job="backend", instance="meta-1:9464", node_id="2", le="1.0"}', values: "0+100x15"}
      - {series: 'tidegate_backend_sync_duration_seconds_bucket{job="backend", instance="meta-1:9464", node_id="2", le="+Inf"}', values: "0+100x15"}
    promql_expr_test:
      - {eval_time: 10m, expr: 'ALERTS{alertstate="firing"}'}
      - eval_time: 11m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - labels: 'ALERTS{alertname="TidegateBackendSlowDisk", alertstate="firing", severity="warning", job="backend", instance="meta-1:9464", node_id="1"}'
            value: 1

  - name: TidegateBackendBrokerBehind
    interval: 59s
    input_series:
      - {series: 'tidegate_backend_broker_lag_records{job="backend", instance="meta-1:9464", node_id="1"}', values: "0+120x9"}
      # It catches up with a bulk job.
      - {series: 'tidegate_backend_broker_lag_records{job="backend", instance="meta-1:9464", node_id="2"}', values: "0 5000 900 1x6"}
    promql_expr_test:
      - {eval_time: 5m, expr: 'ALERTS{alertstate="firing"}'}
      - eval_time: 6m
        expr: ALERTS{alertstate="firing"}
        exp_samples:
          - labels: 'ALERTS{alertname="TidegateBackendBrokerBehind", alertstate="firing", severity="warning", job="backend", instance="meta-1:9464", node_id="1"}'
            value: 1
