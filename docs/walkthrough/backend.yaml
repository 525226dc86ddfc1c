cluster_id: walkthrough
nodes:
  - {id: 100, roles: [controller], controller_listen: "127.0.0.1:9593"}
  - {id: 1, roles: [broker], listen: "127.0.0.1:9592", replay_delay_ms: 1500}
  - {id: 2, roles: [broker], listen: "127.0.0.1:9595"}
