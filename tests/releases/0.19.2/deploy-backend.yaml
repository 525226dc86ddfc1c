# The metadata backend of compose.yaml runs three controllers and three brokers in one process. Broker 3 lags by half a
# second, to show what the sidecar does. docs/reference/backend.md describes all keys.
cluster_id: dGlkZWdhdGUtY29tcG9zZQ
data_dir: /var/lib/tidegate

nodes:
  - {id: 101, roles: [controller], controller_listen: "127.0.0.1:9101"}
  - {id: 102, roles: [controller], controller_listen: "127.0.0.1:9102"}
  - {id: 103, roles: [controller], controller_listen: "127.0.0.1:9103"}
  - {id: 1, roles: [broker], listen: "0.0.0.0:9092", advertised_host: backend}
  - {id: 2, roles: [broker], listen: "0.0.0.0:9093", advertised_host: backend}
  - {id: 3, roles: [broker], listen: "0.0.0.0:9094", advertised_host: backend, replay_delay_ms: 500}

admin:
  bind: "0.0.0.0:9464"
