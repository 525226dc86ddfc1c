# Alerts and recording rules for Prometheus 2.42 or later. Each alert says what it means and what to do. The metrics are
# described in docs/reference/metrics.md and docs/reference/backend.md. Each sidecar is one `instance`.
# A short pause of a broker fires no alert. Neither does a rolling restart in which each broker is back within four
# minutes.
# A new pod may get the address of an old pod, and so also its `instance` label. Therefore the rules match a series that
# has ended with a current series by all labels of the target, never by `job` and `instance` alone.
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
      # The age of each sidecar. `increase` misses what a sidecar counts before its first scrape, and that is when
      # applications create their topics. So if a sidecar is younger than an alert's range, the alert uses the counter's
      # own value.
      - record: instance:tidegate_uptime:seconds
        expr: time() - process_start_time_seconds and on (job, instance) tidegate_build_info

  - name: tidegate
    rules:
      # The following series are recorded in the alerts' group, so that they are evaluated before the alerts.
      # 1 while a broker is down. If the cluster lists fenced brokers, a broker whose series has ended was unregistered.
      # In other clusters, such as Kafka 3.9, that broker may be dead, and counts as down for an hour.
      # Prometheus prefixes a label with `exported_` if the target has a label of the same name.
      - record: instance_node:tidegate_broker_down:bool
        expr: >-
          1 - tidegate_broker_up or clamp_min(last_over_time(tidegate_broker_up[1h]), 1)
          and ignoring (node_id, version, build, exported_version, exported_build) tidegate_build_info
          unless on (job, instance) tidegate_lists_fenced_brokers == 1
      # 1 if a broker has had three outages within half an hour. Two are allowed, because an upgrade of Kafka may take
      # two restarts.
      - record: instance_node:tidegate_broker_flapping:bool
        expr: changes(instance_node:tidegate_broker_down:bool[30m]) > bool 4
      # Above 0 while this broker is being restarted.
      - record: instance_node:tidegate_broker_restart:changes10m
        expr: changes(instance_node:tidegate_broker_down:bool[10m]) * (1 - instance_node:tidegate_broker_flapping:bool)
      # Above 0 while brokers or controllers are being restarted. More than six elections in an hour count as a fault,
      # not as a restart.
      - record: instance:tidegate_cluster_nodes:changes10m
        expr: >-
          max by (job, instance) (instance_node:tidegate_broker_restart:changes10m
          or changes(tidegate_head_leader_epoch[10m]) * (changes(tidegate_head_leader_epoch[1h]) <= bool 6))
      # The lag of the most current broker.
      - record: instance:tidegate_broker_lag:min_seconds
        expr: min by (job, instance) (tidegate_broker_lag_seconds)
      # How much later a broker gets a change than the fastest broker (its delay), as the median over the sidecars that
      # know the delay.
      - record: job_node:tidegate_broker_typical_delay:seconds
        expr: quantile by (job, node_id) (0.5, tidegate_broker_typical_delay_seconds)
      # The value of `up` for each target that was a sidecar when it last responded.
      - record: instance:tidegate_up:bool
        expr: >-
          up == 1 and on (job, instance) tidegate_build_info
          or up == 0 and last_over_time(instance:tidegate_up:bool[1d])

      - alert: TidegateDown
        # A sidecar that has never started can be recognised only by the label `container`, which a PodMonitor adds.
        expr: max by (job, instance) (up{container="tidegate"} or instance:tidegate_up:bool) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The sidecar {{ $labels.instance }} does not respond."
          description: >-
            Prometheus cannot read the sidecar's metrics, and the sidecar's application has probably lost its access to
            Kafka. Check whether the sidecar's process runs. If the process has ended, its last log lines say why.

      - alert: TidegateNotReady
        expr: tidegate_ready == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The sidecar {{ $labels.instance }} is not ready."
          description: >-
            The sidecar's clients cannot reach Kafka, or can reach only some brokers. Read the reason at /readyz or in
            the sidecar's log. Either no broker responds, a port is already in use, or the sidecar is shutting down.

      - alert: TidegateGuaranteeReduced
        expr: tidegate_guarantee < 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The sidecar {{ $labels.instance }} cannot fully protect its clients from stale metadata."
          description: >-
            The sidecar still serves its clients, but a metadata read may miss a recent change. Read the reason at
            /readyz. Often a broker rejects the sidecar's login, the sidecar's Kafka user lacks the permission Describe
            on the cluster, or no controller is active.

      - alert: TidegateNewConnectionsFail
        expr: tidegate_brokers_failing_new_connections > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The sidecar {{ $labels.instance }} cannot open new connections to {{ $value }} of the brokers."
          description: >-
            Existing connections still work, so do not restart the sidecar or its application. Read the cause at /readyz
            or in the sidecar's log. Typical causes are a wrong CA, a rejected certificate or password, and a connection
            limit.

      - alert: TidegateBrokerDown
        # The range also catches a broker that keeps crashing soon after its start.
        expr: max_over_time(instance_node:tidegate_broker_down:bool[2m]) > 0
        for: 6m
        labels: {severity: warning}
        annotations:
          summary: "Broker {{ $labels.node_id }} does not respond to the sidecar {{ $labels.instance }}."
          description: >-
            The sidecar sends metadata reads to other brokers. The partitions that this broker leads need a new leader.
            The sidecar's log has the broker's address and the cause. If only one sidecar reports this alert, check the
            network between that sidecar and the broker. If you have removed the broker permanently, unregister it to
            end the alert. With Kafka 3.9, the alert ends one hour after the cluster has stopped listing the broker.

      - alert: TidegateBrokerFlapping
        expr: >-
          instance_node:tidegate_broker_flapping:bool > 0
          and changes(instance_node:tidegate_broker_down:bool[8m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The sidecar {{ $labels.instance }} has lost broker {{ $labels.node_id }} repeatedly."
          description: >-
            The broker was down three times or more within half an hour. Unless you restarted the broker yourself, check
            it for crashes, a memory limit or a failing liveness probe. If only one sidecar reports this alert, check
            the network between that sidecar and the broker.

      - alert: TidegateBrokerFenced
        expr: tidegate_broker_fenced * tidegate_broker_up > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Broker {{ $labels.node_id }} is fenced, but still responds."
          description: >-
            The controllers get no heartbeats from this broker. Clients that are connected to it without a sidecar may
            get stale metadata. Check the network between the broker and the controllers.

      - alert: TidegateBrokerBehind
        # The range keeps the alert active if single scrapes report too small a lag. The alert does not fire for a
        # broker that has caught up. It also does not fire if there are other brokers, and each of them has at least a
        # third of this broker's lag.
        expr: >-
          max_over_time(tidegate_broker_lag_seconds[3m]) > 10 and tidegate_broker_lag_seconds
          unless tidegate_broker_lag_seconds < on (job, instance) group_left () clamp_min(
          3 * instance:tidegate_broker_lag:min_seconds * (count by (job, instance) (tidegate_broker_lag_seconds) > bool 1), 1)
        for: 4m
        labels: {severity: warning}
        annotations:
          summary: "Broker {{ $labels.node_id }} is {{ $value | humanizeDuration }} behind the metadata log."
          description: >-
            Sidecars send metadata reads to other brokers, but clients without a sidecar get stale metadata from this
            broker. Check the broker for long garbage collections, a full disk or a lost connection to the controllers.
            If the broker stays behind, restart it.

      - alert: TidegateAllBrokersBehind
        # Healthy brokers of Kafka 3.9 and 4.0 are half a second behind.
        expr: instance:tidegate_broker_lag:min_seconds > 1
        for: 4m
        labels: {severity: warning}
        annotations:
          summary: "All brokers are at least {{ $value | humanizeDuration }} behind the metadata log."
          description: >-
            Metadata writes through a sidecar are slow, and metadata reads wait or time out. Look for a cause that
            affects all brokers, such as an overloaded active controller, a slow network to that controller, or very
            many metadata changes.

      - alert: TidegateBrokerLate
        # A delay must last longer than a sidecar needs to notice that the delay has ended. Including `for`, the alert
        # needs four minutes above half a second, or eleven minutes above 100 ms.
        # An idle sidecar's estimate varies, and may fall below half a second again. So an alert that is firing
        # continues while the delay is above 100 ms.
        expr: >-
          job_node:tidegate_broker_typical_delay:seconds > 0.5
          or count_over_time((job_node:tidegate_broker_typical_delay:seconds > 0.1)[8m:1m]) > 7
          and job_node:tidegate_broker_typical_delay:seconds > 0.1
          or job_node:tidegate_broker_typical_delay:seconds > 0.1
          and on (job, node_id) ALERTS{alertname="TidegateBrokerLate", alertstate="firing"}
        for: 4m
        labels: {severity: warning}
        annotations:
          summary: "Broker {{ $labels.node_id }} delays metadata writes."
          description: >-
            This broker gets metadata changes more than 100 ms later than the fastest broker. Metadata writes
            through a sidecar wait for this broker, and clients without a sidecar get stale metadata from it. Check the
            broker's load, its disk and its network to the controllers.

      - alert: TidegateReadsTimeOut
        expr: >-
          sum by (job, instance, api) (tidegate_holds_total{outcome=~"error|close"}
          and on (job, instance) instance:tidegate_uptime:seconds < 300
          or increase(tidegate_holds_total{outcome=~"error|close"}[5m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.api }} requests time out in the sidecar {{ $labels.instance }}."
          description: >-
            No broker caught up with the metadata log within consistency.wait_timeout_ms, so the sidecar returned an
            error or closed the client's connection. Check which brokers lag, and whether the controllers respond. The
            sidecar's route /held lists the reads that are waiting now. If the brokers and controllers are healthy, a
            client is sending an invalid ConsistencyState (KIP-1243), with the id of another cluster or an offset beyond
            the end of the metadata log.

      - alert: TidegateReadsMayBeStale
        # Any pause of a broker that exceeds consistency.stall_limit_ms can make the sidecar forward a producer's or
        # consumer's metadata refresh without confirmation (`unproven`). So the alert also needs one of these
        # conditions:
        # - A read has timed out. Those series begin at 1, so a new series counts too.
        # - No node is restarting, and a broker is more than a second behind.
        # - No node is restarting, and there were `unproven` reads in half of the last ten minutes.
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
          summary: "{{ $labels.api }} responses from the sidecar {{ $labels.instance }} may be stale."
          description: >-
            The sidecar has sent metadata reads to a broker that may be behind. Either the reads timed out, and
            consistency.on_timeout allows a stale response, or they would have delayed produce or fetch requests for
            longer than consistency.stall_limit_ms. For Produce, a late broker may have appended records to the log of
            a deleted topic. Check which brokers lag.

      - alert: TidegateDataDelayed
        expr: >-
          (instance_api:tidegate_head_of_line_seconds:rate5m{api=~"Produce|Fetch|ShareFetch"}
          unless on (job, instance) instance:tidegate_cluster_nodes:changes10m > 0) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.api }} requests wait behind metadata reads in the sidecar {{ $labels.instance }}."
          description: >-
            Responses must keep the order of their requests. So a metadata read that waits for a broker to catch up also
            delays later requests on its connection, by at most consistency.stall_limit_ms. Check which brokers lag, or
            lower that limit.

      - alert: TidegateWriteBarrierGivenUp
        # A single write with the cause `late` fires the alert, unless the late broker was just stopping or starting.
        # The alert continues until the sidecar waits for that broker again. The other causes also occur during a short
        # pause or an election. So they fire the alert only if they occur in half of the last ten minutes, and no node
        # is restarting. The cause `client_limit` says nothing about a broker.
        expr: >-
          (sum by (job, instance, node_id) (tidegate_write_barrier_given_up_total{cause="late"}
          and on (job, instance) instance:tidegate_uptime:seconds < 300
          or increase(tidegate_write_barrier_given_up_total{cause="late"}[5m])
          or tidegate_broker_given_up * tidegate_broker_up)
          unless on (job, instance, node_id) instance_node:tidegate_broker_restart:changes10m > 0) > 0
          or count_over_time(
          (sum by (job, instance, node_id) (increase(tidegate_write_barrier_given_up_total{cause!="client_limit"}[2m]))
          > 0)[10m:1m]) > 4
          unless on (job, instance) instance:tidegate_cluster_nodes:changes10m > 0
        labels: {severity: warning}
        annotations:
          summary: "Metadata writes did not wait for broker {{ $labels.node_id }}."
          description: >-
            The sidecar has acknowledged metadata writes without confirming that this broker has the changes. Clients
            without a sidecar may miss those changes at this broker. Read the cause in the sidecar's log. Most often,
            the broker lags by more than consistency.wait_timeout_ms.

      - alert: TidegateBrokerWithoutPort
        expr: tidegate_brokers_without_port > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The sidecar {{ $labels.instance }} has no port for {{ $value }} of the brokers."
          description: >-
            The sidecar needs one local port for each broker, and its port range is too small. Clients cannot reach the
            partitions that the brokers without a port lead. Widen the range listeners[*].node_ports, and restart the
            sidecar.

      - alert: TidegateLimitReached
        expr: >-
          sum by (job, instance, cause) (tidegate_connections_closed_total{cause=~"too_many_.*"}
          and on (job, instance) instance:tidegate_uptime:seconds < 300
          or increase(tidegate_connections_closed_total{cause=~"too_many_.*"}[5m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "The sidecar {{ $labels.instance }} has reached a limit, and closes connections: {{ $labels.cause }}."
          description: >-
            If the cause is too_many_connections, check whether an application opens connections without closing them.
            Otherwise raise the limit that the sidecar's log names, which is limits.connections or the limit of open
            files. If the cause is too_many_held, too many metadata reads are waiting for brokers to catch up. The
            sidecar's route /held lists those reads. Check which brokers lag.

      - alert: TidegateCertificateEnds
        expr: tidegate_certificate_expiration_timestamp_seconds - time() < 7 * 86400
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            The certificate {{ $labels.file }}
            {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}{{ else }}has expired{{ end }}.
          description: >-
            Replace the certificate file. The sidecar reloads the file automatically. If your certificates are valid for
            only hours or days, lower this alert's threshold of seven days.

      - alert: TidegateBrokerCertificateEnds
        # The sidecar decides when a certificate expires soon. Its threshold is seven days or a tenth of the
        # certificate's lifetime, whichever is less.
        expr: tidegate_broker_certificate_expiration_timestamp_seconds - time() and tidegate_broker_certificate_ending > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            The certificate of broker {{ $labels.node_id }}
            {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}{{ else }}has expired{{ end }}.
          description: >-
            Once the certificate has expired, new connections to this broker fail. Renew the certificate, and make the
            broker load it. The sidecar notices the new certificate within ten minutes.

      - alert: TidegateReloadRefused
        expr: tidegate_reloads_total{outcome="refused"} and on (job, instance) tidegate_last_reload_refused > 0
        labels: {severity: warning}
        annotations:
          summary: "The sidecar {{ $labels.instance }} has rejected a changed configuration."
          description: >-
            The sidecar keeps running with its previous configuration, but its next start may fail. Correct the
            configuration. The sidecar's log and `tidegate check` both give the file, the line and the reason.

      - alert: TidegateAuditEventsLost
        expr: >-
          (tidegate_audit_events_lost_total
          and on (job, instance) instance:tidegate_uptime:seconds < 900
          or increase(tidegate_audit_events_lost_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Events are missing from the audit log of the sidecar {{ $labels.instance }}."
          description: >-
            The disk that holds logging.audit_file is full or too slow. Read the cause in the sidecar's log.

      - alert: TidegateLogLinesDropped
        expr: >-
          (tidegate_log_lines_dropped_total
          and on (job, instance) instance:tidegate_uptime:seconds < 900
          or increase(tidegate_log_lines_dropped_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Lines are missing from the log of the sidecar {{ $labels.instance }}."
          description: >-
            The sidecar still serves its clients. Check the program that reads the sidecar's standard error, because
            that program is too slow or hangs.

      - alert: TidegateInternalError
        expr: >-
          (tidegate_internal_errors_total
          and on (job, instance) instance:tidegate_uptime:seconds < 900
          or increase(tidegate_internal_errors_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "The sidecar {{ $labels.instance }} had an unexpected error."
          description: >-
            The sidecar keeps running. Please report the error to the Tidegate project, with the traceback from the
            sidecar's log.

  - name: tidegate-backend
    rules:
      # This rule works like instance:tidegate_up:bool, but for the metadata backend.
      - record: instance:tidegate_backend_up:bool
        expr: >-
          up == 1 and on (job, instance) tidegate_backend_head_offset
          or up == 0 and last_over_time(instance:tidegate_backend_up:bool[1d])

      - alert: TidegateBackendDown
        expr: max by (job, instance) (instance:tidegate_backend_up:bool) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The metadata backend {{ $labels.instance }} does not respond."
          description: >-
            Prometheus cannot read the backend's metrics. Check whether the backend's process runs. If the process has
            ended, its last log lines say why. Metadata writes work only while a majority of the controllers is running.

      - alert: TidegateBackendNoLeader
        expr: tidegate_backend_has_leader == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.node_id }} of the metadata backend has no quorum leader."
          description: >-
            The node's metadata may be stale, and writes through this node fail. Read the reason at /readyz. If all
            nodes report this alert, start a majority of the controllers. Otherwise check the network between this node
            and the controllers.

      - alert: TidegateBackendLeaderChanges
        # A rolling restart of five controllers may take five elections.
        expr: max by (job) (changes(tidegate_backend_leader_epoch[15m])) > 5
        labels: {severity: warning}
        annotations:
          summary: "The metadata backend {{ $labels.job }} keeps electing new leaders."
          description: >-
            Metadata writes wait during each election. Check the controllers' load, their disks and the network between
            them.

      - alert: TidegateBackendSlowDisk
        # `for` is longer than the range, so that a single pause of the disk does not fire.
        expr: histogram_quantile(0.99, rate(tidegate_backend_sync_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Disk syncs of node {{ $labels.node_id }} of the metadata backend take up to {{ $value | humanizeDuration }}."
          description: >-
            Each metadata write waits until a majority of the controllers has synced it to disk. Look for other load on
            the disk that holds data_dir, or move data_dir to a faster disk.

      - alert: TidegateBackendBrokerBehind
        expr: tidegate_backend_broker_lag_records > 100
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Broker {{ $labels.node_id }} of the metadata backend is {{ $value }} records behind."
          description: >-
            Clients without a sidecar get stale metadata from this broker. Check the broker's load, and its setting
            replay_delay_ms.
