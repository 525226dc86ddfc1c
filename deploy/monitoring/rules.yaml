# Alerts and recorded series for Prometheus 2.42 or later. Each alert says what it means and what to do. The metrics:
# docs/reference/metrics.md and docs/reference/backend.md. A sidecar is one `instance`.
# A new pod may get the address, and so the `instance`, of an old one. So a series that has ended is matched with a
# current one by all labels of its target, never by `job` and `instance` alone.
# A short pause of a broker fires no alert, nor does a rolling restart in which each broker is back within four minutes.
groups:
  - name: tidegate-recorded
    rules:
      - record: instance:tidegate_stale_reads_prevented:rate5m
        expr: sum by (job, instance) (rate(tidegate_stale_reads_prevented_total[5m]))
      - record: instance_api:tidegate_request_seconds:p99_rate5m
        expr: histogram_quantile(0.99, sum by (job, instance, api, le) (rate(tidegate_request_seconds_bucket[5m])))
      # Seconds that requests and responses waited behind earlier ones, per second.
      - record: instance_api:tidegate_head_of_line_seconds:rate5m
        expr: sum by (job, instance, api) (rate(tidegate_head_of_line_seconds_sum[5m]))
      # `increase` misses what a sidecar counts before its first scrape, which is when applications set up their topics.
      # So for a sidecar that is younger than an alert's range, the alert takes the counter itself.
      - record: instance:tidegate_uptime:seconds
        expr: time() - process_start_time_seconds and on (job, instance) tidegate_build_info

  - name: tidegate
    rules:
      # These series are recorded in the alerts' group, so that they are evaluated before the alerts.
      # Where the cluster lists fenced brokers, a broker whose series has ended was unregistered. Elsewhere, as with
      # Kafka 3.9, the broker may be dead. Sidecars up to 0.6.0 do not say which kind of cluster they have.
      # Prometheus prefixes a label with `exported_` if the target has a label of the same name.
      - record: instance_node:tidegate_broker_down:bool
        expr: >-
          1 - tidegate_broker_up or clamp_min(last_over_time(tidegate_broker_up[1h]), 1)
          and ignoring (node_id, version, build, exported_version, exported_build) tidegate_build_info
          unless on (job, instance) tidegate_lists_fenced_brokers == 1
      # 1 from a broker's third outage within half an hour. An upgrade of Kafka may take two restarts.
      - record: instance_node:tidegate_broker_flapping:bool
        expr: changes(instance_node:tidegate_broker_down:bool[30m]) > bool 4
      # Above 0 while this broker is being restarted.
      - record: instance_node:tidegate_broker_restart:changes10m
        expr: changes(instance_node:tidegate_broker_down:bool[10m]) * (1 - instance_node:tidegate_broker_flapping:bool)
      # Above 0 while brokers or controllers are being restarted. More than six elections in an hour are no restart.
      - record: instance:tidegate_cluster_nodes:changes10m
        expr: >-
          max by (job, instance) (instance_node:tidegate_broker_restart:changes10m
          or changes(tidegate_head_leader_epoch[10m]) * (changes(tidegate_head_leader_epoch[1h]) <= bool 6))
      # The lag of the most current broker. Sidecars up to 0.6.0 lack tidegate_lag_relative, and are left out: while
      # they are idle, only some of their scrapes show a lag.
      - record: instance:tidegate_broker_lag:min_seconds
        expr: min by (job, instance) (tidegate_broker_lag_seconds) and on (job, instance) tidegate_lag_relative
      # A broker's delay: the median of the sidecars that know the delay.
      - record: job_node:tidegate_broker_typical_delay:seconds
        expr: quantile by (job, node_id) (0.5, tidegate_broker_typical_delay_seconds)
      # The share of changes that a broker showed more than 100 ms late, by all sidecars together. It takes three
      # changes to exceed 0.7.
      - record: job_node:tidegate_broker_late_changes:ratio15m
        expr: >-
          (sum by (job, node_id) (increase(tidegate_broker_delay_seconds_count[15m]))
          - sum by (job, node_id) (increase(tidegate_broker_delay_seconds_bucket{le="0.1"}[15m])))
          / clamp_min(sum by (job, node_id) (increase(tidegate_broker_delay_seconds_count[15m])), 4)
      # `up` of the targets that were a sidecar when they last responded. The last line keeps the alert of a sidecar
      # that was already down when this rule was loaded; the offset leaves out a new pod at that sidecar's address.
      - record: instance:tidegate_up:bool
        expr: >-
          up == 1 and on (job, instance) tidegate_build_info
          or up == 0 and (last_over_time(instance:tidegate_up:bool[1d])
          or up offset 2h and on (job, instance) last_over_time(ALERTS{alertname="TidegateDown"}[1h]))

      - alert: TidegateDown
        # A sidecar that has never started is known only by the name of its container, which a PodMonitor adds.
        expr: max by (job, instance) (up{container="tidegate"} or instance:tidegate_up:bool) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The sidecar {{ $labels.instance }} does not respond."
          description: >-
            Prometheus cannot read its metrics, and its application has probably lost Kafka. Check whether the process
            runs; if it has ended, its last log lines say why.

      - alert: TidegateNotReady
        expr: tidegate_ready == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The sidecar {{ $labels.instance }} is not ready."
          description: >-
            Its clients cannot use Kafka, or only part of it. /readyz and the log give the reason: no broker responds, a
            port is taken, or the sidecar is shutting down.

      - alert: TidegateGuaranteeReduced
        expr: tidegate_guarantee < 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The sidecar {{ $labels.instance }} cannot promise current metadata."
          description: >-
            Clients are served, but a read may miss a recent change. /readyz gives the reason. Often the sidecar's login
            lacks Describe on the cluster, or no controller is active.

      - alert: TidegateNewConnectionsFail
        expr: tidegate_brokers_failing_new_connections > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "New connections from {{ $labels.instance }} fail at {{ $value }} of the brokers."
          description: >-
            Open connections still work, so do not restart the sidecar or its application. /readyz and the log give the
            cause, such as a CA that does not fit, a rejected certificate or password, or a connection limit.

      - alert: TidegateBrokerDown
        # The range also catches a broker that keeps crashing soon after its start.
        expr: max_over_time(instance_node:tidegate_broker_down:bool[2m]) > 0
        for: 6m
        labels: {severity: warning}
        annotations:
          summary: "Broker {{ $labels.node_id }} does not respond to {{ $labels.instance }}."
          description: >-
            Metadata reads go to other brokers; partitions that this one leads wait for a new leader. The sidecar's log
            has the address and the cause. If only one sidecar reports it, check the network between the two. A broker that
            was removed for good is reported until it is unregistered. With Kafka 3.9, a broker that the cluster no longer
            lists is reported for an hour.

      - alert: TidegateBrokerFlapping
        expr: >-
          instance_node:tidegate_broker_flapping:bool > 0
          and changes(instance_node:tidegate_broker_down:bool[8m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Broker {{ $labels.node_id }} keeps going down, as seen from {{ $labels.instance }}."
          description: >-
            It was away three times or more within half an hour. Unless you restarted it, look for crashes, a memory limit
            or a failing liveness probe. If only one sidecar reports it, check the network between the two.

      - alert: TidegateBrokerFenced
        expr: tidegate_broker_fenced * tidegate_broker_up > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Broker {{ $labels.node_id }} is fenced, but still responds."
          description: >-
            The controllers get no heartbeats from it, and clients without a sidecar that are still connected to it may get
            old metadata. Check its network to the controllers.

      - alert: TidegateBrokerBehind
        # The range bridges scrapes that show too little of the lag. A broker is exempt once it has caught up, or if
        # there are other brokers, and all have at least a third of its lag.
        expr: >-
          max_over_time(tidegate_broker_lag_seconds[3m]) > 10 and tidegate_broker_lag_seconds
          unless tidegate_broker_lag_seconds < on (job, instance) group_left () clamp_min(
          3 * instance:tidegate_broker_lag:min_seconds * (count by (job, instance) (tidegate_broker_lag_seconds) > bool 1), 1)
        for: 4m
        labels: {severity: warning}
        annotations:
          summary: "The metadata of broker {{ $labels.node_id }} is {{ $value | humanizeDuration }} behind."
          description: >-
            Sidecars send reads to other brokers, but clients without a sidecar get old metadata from this one. Look for
            long garbage collections, a full disk or a lost connection to the controllers; if it stays behind, restart it.

      - alert: TidegateAllBrokersBehind
        # Healthy brokers of Kafka 3.9 and 4.0 are half a second behind.
        expr: instance:tidegate_broker_lag:min_seconds > 1
        for: 4m
        labels: {severity: warning}
        annotations:
          summary: "The metadata of all brokers is at least {{ $value | humanizeDuration }} behind."
          description: >-
            Metadata writes through a sidecar are slow, and reads wait or time out. Look for a cause that the brokers share:
            the load of the active controller, the network to it, or a flood of metadata changes.

      - alert: TidegateBrokerLate
        # A delay has to last for longer than a sidecar needs to notice its end. Together with `for`, that is four
        # minutes above half a second, and eleven minutes above 100 ms. If no sidecar knows the delay, because all have
        # too few samples or are 0.6.0 or older, it is twenty minutes by their histograms. These need three changes in
        # each range. Its samples span less than 15 minutes, so that takes a change every four minutes, not every five.
        # An idle sidecar's estimate varies, and may fall below half a second again. So a firing alert lasts for as long
        # as the delay is above 100 ms.
        expr: >-
          job_node:tidegate_broker_typical_delay:seconds > 0.5
          or count_over_time((job_node:tidegate_broker_typical_delay:seconds > 0.1)[8m:1m]) > 7
          and job_node:tidegate_broker_typical_delay:seconds > 0.1
          or job_node:tidegate_broker_typical_delay:seconds > 0.1
          and on (job, node_id) ALERTS{alertname="TidegateBrokerLate", alertstate="firing"}
          or min_over_time(job_node:tidegate_broker_late_changes:ratio15m[16m]) > 0.7
          and job_node:tidegate_broker_late_changes:ratio15m offset 16m
          unless last_over_time(job_node:tidegate_broker_typical_delay:seconds[30m])
        for: 4m
        labels: {severity: warning}
        annotations:
          summary: "Broker {{ $labels.node_id }} delays metadata writes."
          description: >-
            It shows most changes more than 100 ms after the first broker. Writes through a sidecar wait for it, and clients
            without one get old metadata from it. Check its load, its disk and its network to the controllers.

      - alert: TidegateReadsTimeOut
        expr: >-
          sum by (job, instance, api) (tidegate_holds_total{outcome=~"error|close"}
          and on (job, instance) instance:tidegate_uptime:seconds < 300
          or increase(tidegate_holds_total{outcome=~"error|close"}[5m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.api }} requests time out at {{ $labels.instance }}."
          description: >-
            No broker caught up within consistency.wait_timeout_ms, so clients got an error or a closed connection. Check
            which brokers lag, and whether the controllers respond. /held lists the reads that wait now. If all are well,
            a client sends a ConsistencyState of another cluster, or one above the end of the metadata log.

      - alert: TidegateReadsMayBeStale
        # Any pause above consistency.stall_limit_ms can leave a running client's refresh unproven. So the alert needs one
        # more sign: a read has timed out (those series begin at 1); or, outside restarts, a broker is more than a second
        # behind, or reads were unproven in half of the last ten minutes.
        expr: >-
          sum by (job, instance, api) (tidegate_requests_total{decision="unproven"}
          and on (job, instance) instance:tidegate_uptime:seconds < 300
          or increase(tidegate_requests_total{decision="unproven"}[5m])) > 0
          and on (job, instance) (
          increase(tidegate_holds_total{outcome=~"stale|freshest"}[5m]) > 0
          or tidegate_holds_total{outcome=~"stale|freshest"} unless tidegate_holds_total{outcome=~"stale|freshest"} offset 5m
          or (max_over_time(tidegate_broker_lag_seconds[5m]) > 1
          or count_over_time((increase(tidegate_requests_total{decision="unproven"}[2m]) > 0)[10m:1m]) > 4)
          unless on (job, instance) instance:tidegate_cluster_nodes:changes10m > 0)
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.api }} responses at {{ $labels.instance }} may be stale."
          description: >-
            Reads were sent to a broker that may be behind, because of consistency.on_timeout, or so that produce and
            fetch did not wait longer than consistency.stall_limit_ms. Check which brokers lag.

      - alert: TidegateDataDelayed
        expr: >-
          (instance_api:tidegate_head_of_line_seconds:rate5m{api=~"Produce|Fetch|ShareFetch"}
          unless on (job, instance) instance:tidegate_cluster_nodes:changes10m > 0) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.api }} waits behind metadata reads at {{ $labels.instance }}."
          description: >-
            Responses are sent in the order of requests, so a held read delays those behind it, each time by
            consistency.stall_limit_ms at most. Check which brokers lag, or lower that limit.

      - alert: TidegateWriteBarrierGivenUp
        # One write that found a broker late is enough, unless that broker was just stopping or starting, and the alert
        # lasts while the broker is given up. The other causes also come with a short pause or an election, so they have
        # to occur in half of the last ten minutes, outside restarts.
        expr: >-
          (sum by (job, instance, node_id) (tidegate_write_barrier_given_up_total{cause="late"}
          and on (job, instance) instance:tidegate_uptime:seconds < 300
          or increase(tidegate_write_barrier_given_up_total{cause="late"}[5m])
          or tidegate_broker_given_up * tidegate_broker_up)
          unless on (job, instance, node_id) instance_node:tidegate_broker_restart:changes10m > 0) > 0
          or count_over_time(
          (sum by (job, instance, node_id) (increase(tidegate_write_barrier_given_up_total[2m])) > 0)[10m:1m]) > 4
          unless on (job, instance) instance:tidegate_cluster_nodes:changes10m > 0
        labels: {severity: warning}
        annotations:
          summary: "Metadata writes did not wait for broker {{ $labels.node_id }}."
          description: >-
            Clients that do not use a sidecar may miss the change there. The sidecar's log names the cause, most often
            that the broker lags by more than consistency.wait_timeout_ms.

      - alert: TidegateBrokerWithoutPort
        expr: tidegate_brokers_without_port > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} brokers have no port at {{ $labels.instance }}."
          description: >-
            Clients cannot reach the partitions that these brokers lead. Widen listeners[*].node_ports, and restart the
            sidecar.

      - alert: TidegateLimitReached
        expr: >-
          sum by (job, instance, cause) (tidegate_connections_closed_total{cause=~"too_many_.*"}
          and on (job, instance) instance:tidegate_uptime:seconds < 300
          or increase(tidegate_connections_closed_total{cause=~"too_many_.*"}[5m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} closes connections: {{ $labels.cause }}."
          description: >-
            too_many_connections: check whether an application opens connections without closing them, or raise
            the limit that the log names: limits.connections, or that of open files. too_many_held: brokers lag, and too
            many reads wait; /held lists them.

      - alert: TidegateCertificateEnds
        expr: tidegate_certificate_expiration_timestamp_seconds - time() < 7 * 86400
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            The certificate {{ $labels.file }}
            {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}{{ else }}has expired{{ end }}.
          description: >-
            Replace the file; the sidecar reloads it by itself. If your certificates are valid for only hours or days,
            lower the limit of this alert.

      - alert: TidegateBrokerCertificateEnds
        # The sidecar applies the limit: seven days or a tenth of the certificate's lifetime, whichever is less.
        expr: tidegate_broker_certificate_expiration_timestamp_seconds - time() and tidegate_broker_certificate_ending > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            The certificate of broker {{ $labels.node_id }}
            {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}{{ else }}has expired{{ end }}.
          description: >-
            From its expiry on, no new connection to this broker succeeds. Renew the certificate, and have the broker load
            it; the sidecar notices that within ten minutes.

      - alert: TidegateReloadRefused
        # Sidecars up to 0.6.0 lack the gauge, so their alert lasts for 15 minutes after each refusal. A sidecar that
        # has ended lacks the gauge too, so the counter must be current.
        expr: >-
          tidegate_reloads_total{outcome="refused"} and on (job, instance) tidegate_last_reload_refused > 0
          or (tidegate_reloads_total{outcome="refused"}
          and on (job, instance) instance:tidegate_uptime:seconds < 900
          or increase(tidegate_reloads_total{outcome="refused"}[15m]) and tidegate_reloads_total) > 0
          unless on (job, instance) tidegate_last_reload_refused
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} rejected a changed configuration."
          description: >-
            It keeps the previous one, but may not start again with the new one. The log has file, line and reason, and so
            has `tidegate check`.

      - alert: TidegateAuditEventsLost
        expr: >-
          (tidegate_audit_events_lost_total
          and on (job, instance) instance:tidegate_uptime:seconds < 900
          or increase(tidegate_audit_events_lost_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Events are missing in the audit log of {{ $labels.instance }}."
          description: The disk of logging.audit_file is full or too slow; the log says which.

      - alert: TidegateLogLinesDropped
        expr: >-
          (tidegate_log_lines_dropped_total
          and on (job, instance) instance:tidegate_uptime:seconds < 900
          or increase(tidegate_log_lines_dropped_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Lines are missing in the log of {{ $labels.instance }}."
          description: Clients are served, but the program that reads the sidecar's standard error is too slow, or hangs.

      - alert: TidegateInternalError
        expr: >-
          (tidegate_internal_errors_total
          and on (job, instance) instance:tidegate_uptime:seconds < 900
          or increase(tidegate_internal_errors_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} had an unexpected error."
          description: It keeps running. Please report the traceback in its log.

  - name: tidegate-backend
    rules:
      # As instance:tidegate_up:bool.
      - record: instance:tidegate_backend_up:bool
        expr: >-
          up == 1 and on (job, instance) tidegate_backend_head_offset
          or up == 0 and (last_over_time(instance:tidegate_backend_up:bool[1d])
          or up offset 2h and on (job, instance) last_over_time(ALERTS{alertname="TidegateBackendDown"}[1h]))

      - alert: TidegateBackendDown
        expr: max by (job, instance) (instance:tidegate_backend_up:bool) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The backend {{ $labels.instance }} does not respond."
          description: >-
            Prometheus cannot read its metrics. Check whether the process runs; if it has ended, its last log lines say
            why. Writes need a majority of the controllers.

      - alert: TidegateBackendNoLeader
        expr: tidegate_backend_has_leader == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.node_id }} of the backend has no leader."
          description: >-
            Its metadata may be old, and writes through it fail; /readyz gives the reason. If all nodes report this, start
            a majority of the controllers. Otherwise check the network between this node and the controllers.

      - alert: TidegateBackendLeaderChanges
        # A rolling restart of five controllers may take five elections.
        expr: max by (job) (changes(tidegate_backend_leader_epoch[15m])) > 5
        labels: {severity: warning}
        annotations:
          summary: "The backend {{ $labels.job }} keeps electing leaders."
          description: Writes wait during each election. Check the controllers' load, their disks and the network between them.

      - alert: TidegateBackendSlowDisk
        # `for` is longer than the range, so that a single pause of the disk does not fire.
        expr: histogram_quantile(0.99, rate(tidegate_backend_sync_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Syncs of the backend's node {{ $labels.node_id }} take up to {{ $value | humanizeDuration }}."
          description: >-
            Each write waits for the syncs of a majority of the controllers. Look for other load on the disk of data_dir,
            or move that to a faster disk.

      - alert: TidegateBackendBrokerBehind
        expr: tidegate_backend_broker_lag_records > 100
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Broker {{ $labels.node_id }} of the backend is {{ $value }} records behind."
          description: Clients without a sidecar get old metadata from it. Check its load, and its replay_delay_ms.
