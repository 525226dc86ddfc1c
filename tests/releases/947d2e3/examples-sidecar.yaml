# Every key of the sidecar's configuration with its default. Only cluster.bootstrap_servers is required; leave out what
# you do not change. `tidegate check FILE` validates a copy; docs/configuration.md says more. ${NAME} in any value takes
# an environment variable. Keys marked (later) accept nothing but their default in this version.

cluster:
  bootstrap_servers: ["127.0.0.1:9092"]   # required: brokers to ask for all the others
  security:                               # the sidecar's own connections: probes, discovery, routed reads
    protocol: PLAINTEXT                   # PLAINTEXT | SSL | SASL_PLAINTEXT | SASL_SSL
    ssl:                                  # with SSL and SASL_SSL
      ca_file: null                       # certificate authorities to trust, PEM; null: those of the system
      cert_file: null                     # own certificate chain, PEM, where brokers ask for one
      key_file: null                      # private key of the certificate, PEM; null: it is in cert_file
      key_password_file: null             # file with the password of the private key
      verify_hostname: true               # whether a broker's certificate must carry the name that was dialled
    sasl:                                 # with SASL_PLAINTEXT and SASL_SSL
      mechanism: null                     # PLAIN | SCRAM-SHA-256 | SCRAM-SHA-512 | OAUTHBEARER
      username: null                      # user name; not with OAUTHBEARER
      password_file: null                 # file with the password; one newline at its end is ignored
      token_file: null                    # file with the token for OAUTHBEARER; read again for every login
  head_source: describe_quorum            # describe_quorum | broker_max (no Describe on the cluster, weaker promise)
  controllers: []                         # (later) controllers to fetch from
  probe:
    idle_interval_ms: 1000                # time between probes of a broker while no request waits
    min_interval_ms: 2                    # least time between probes of a broker while requests wait
    timeout_ms: 1000                      # a probe without an answer for this long has failed

listeners:                                # one or more
  - name: default                         # unique; for logs
    bind: "127.0.0.1:19092"               # bootstrap port: what clients use as bootstrap.servers
    advertised_host: "127.0.0.1"          # host that clients are told to connect to
    node_ports: "19101-19199"             # one port for each broker: node id n takes the first + n - 1 if it can
    advertised_node_ports: null           # ports that clients are told instead, behind a port mapping; same length
    security:
      protocol: PLAINTEXT                 # PLAINTEXT | SSL; SASL of clients passes through to the broker with either
      ssl:                                # with SSL
        ca_file: null                     # who signs certificates of clients, PEM; required with client_auth
        cert_file: null                   # own certificate chain, PEM; required with SSL
        key_file: null                    # private key of the certificate, PEM; null: it is in cert_file
        key_password_file: null           # file with the password of the private key
        verify_hostname: true             # no meaning towards clients
      client_auth: none                   # whether clients must show a certificate: none | optional | required
    session: null                         # (later) label of the session that clients of this listener share
    identity: client                      # who logs in to brokers: client | sidecar (with cluster.security, for clients)

consistency:
  level: session                          # eventual | session (its own reads and writes) | linearizable (the latest)
  scope: service                          # who shares a session: connection | client_id | service (all clients)
  wait_timeout_ms: 3000                   # a read is held at most this long
  on_timeout: error                       # then: error (retriable) | freshest | stale | close
  depth: auto                             # a change must be: visible | effective (acted upon) | auto (by API)
  apis: {}                                # for single APIs, e.g. {describe_acls: {level: linearizable, depth: effective}}
  write_barrier: committed                # (later) until when the answer to a metadata write is held
  barrier_grace_ms: 1000                  # (later) when a barrier gives up on a broker
  barrier_on_grace: release               # (later) what a write gets then
  effective_grace_ms: 2000                # how long to wait for the proof that a change is in effect
  serialize_writes: false                 # (later) metadata writes of a session one after the other
  gate_data_plane: false                  # (later) hold produce, fetch and the like too
  bounded:
    max_lag_records: 0                    # (later) for level bounded
    max_lag_ms: 0                         # (later) for level bounded
  expose_state: false                     # leave ConsistencyState in answers to clients

limits:
  connections: 10000                      # client connections; further ones are closed
  in_flight_per_connection: 1000          # unanswered requests before reading from a connection pauses
  frame_bytes: 104857600                  # largest request or answer; keep it at socket.request.max.bytes or above
  held_requests: 10000                    # requests that wait, in all
  held_bytes: 67108864                    # bytes of the requests that wait, in all
  overtaken_answer_bytes: 1048576         # answers kept behind a held read before reading from its client pauses
  sessions: 10000                         # sessions remembered; the one longest unused goes first
  session_idle_ms: 1800000                # an unused session is forgotten after this long
  drain_timeout_ms: 30000                 # time that clients have to close by themselves after SIGTERM

admin:
  bind: "127.0.0.1:9464"                  # HTTP listener for metrics, health and state
  token_file: null                        # file with the bearer token that requests must carry; health needs none

logging:
  level: info                             # debug | info | warning | error
  format: text                            # text | json, one event a line

state_file: null                          # remembers the port of each broker over restarts

fleet:
  url: null                               # (later) store that several sidecars share
