# Every key of the sidecar's configuration with its default. Only cluster.bootstrap_servers is required. ${NAME} in any
# value is replaced by an environment variable. `tidegate check FILE` validates a file. More: docs/reference/configuration.md.

cluster:
  bootstrap_servers: ["127.0.0.1:9092"]   # required: brokers from which all others are discovered
  command_config: null                    # a client's properties file, instead of security
  allowed_hosts: []                       # hosts of other brokers ("*.kafka.example"); empty: see docs/security.md
  address_map: []                         # what to dial instead of an advertised address: "kafka:9092=127.0.0.1:9092"
  security:                               # of the sidecar's own connections, not those of clients
    protocol: PLAINTEXT                   # PLAINTEXT | SSL | SASL_PLAINTEXT | SASL_SSL
    ssl:                                  # with SSL and SASL_SSL
      ca_file: null                       # trusted CA certificates; null: those of the system
      ca_password_file: null              # file with the password of ca_file, for PKCS12 and JKS
      crl_file: null                      # revocation lists of all CAs that sign brokers; null: none are checked
      cert_file: null                     # the sidecar's certificate chain, if brokers require one
      key_file: null                      # private key of the certificate; null: it is in cert_file
      key_password_file: null             # file with the password of the private key
      verify_hostname: true               # whether a broker's certificate must match its host name
      min_version: TLSv1.2                # TLSv1.2 | TLSv1.3
      cipher_suites: []                   # accepted with TLS 1.2, OpenSSL names; empty: those of OpenSSL
    sasl:                                 # with SASL_PLAINTEXT and SASL_SSL
      mechanism: null                     # PLAIN | SCRAM-SHA-256 | SCRAM-SHA-512 | OAUTHBEARER | AWS_MSK_IAM | GSSAPI
      username: null                      # for PLAIN and SCRAM
      password_file: null                 # file with the password; a newline at its end is ignored
      token_file: null                    # file with the token for OAUTHBEARER; read for every login
      token_command: []                   # program and arguments that print a token
      token_endpoint: null                # URL for tokens, with OAuth's client credentials
      token_endpoint_ca_file: null        # CAs that are trusted for it; null: those of the system
      token_endpoint_ca_password_file: null # file with their password, for PKCS12 and JKS
      token_endpoint_verify_hostname: true # whether its certificate must match its host name
      token_connect_timeout_ms: 20000     # for connecting to it
      token_read_timeout_ms: 20000        # for its response
      token_retry_backoff_ms: 100         # first pause before a failed request is repeated; it doubles
      token_retry_backoff_max_ms: 10000   # no request is repeated after this time
      client_id: null                     # at token_endpoint
      client_secret_file: null            # file with the secret of client_id
      scope: null                         # requested at token_endpoint
      token_parameters: []                # further parameters of that request: NAME=VALUE
      extensions: []                      # of OAUTHBEARER or SCRAM: NAME=VALUE
      aws_region: null                    # for AWS_MSK_IAM; null: that in bootstrap_servers, or AWS_REGION
      aws_profile: null                   # null: AWS's default credentials
      aws_role_arn: null                  # role to assume
      aws_role_session_name: null         # name of its session; null: tidegate
      aws_role_external_id: null          # external id that the role requires
      aws_sts_region: null                # where it is assumed; null: as AWS's own configuration says
      kerberos_service_name: kafka        # for GSSAPI: first part of the brokers' principal
      kerberos_principal: null            # who logs in; null: the owner of the ticket cache
      kerberos_keytab_file: null          # its keytab; null: tickets come from a ticket cache
      kerberos_ticket_cache: null         # as in KRB5CCNAME; null: the default one
  probe:
    idle_interval_ms: null                # time between probes while no request waits; null: 20 s, 45 s for the head
    min_interval_ms: 2                    # minimum time between probes of a broker while reads wait
    timeout_ms: 1000                      # a silent broker is down after this time, if others respond much sooner

listeners:                                # one or more
  - name: default                         # unique name for logs
    bind: "127.0.0.1:19092"               # bootstrap port: the clients' bootstrap.servers
    advertised_host: null                 # host that clients connect to; null: that of bind
    node_ports: "19101-19199"             # one port a broker: node id n gets first + n - 1, modulo the range
    advertised_node_ports: null           # ports that clients connect to instead, with a port mapping; same length
    security:
      protocol: PLAINTEXT                 # PLAINTEXT | SSL; clients can use SASL with either
      ssl:                                # with SSL
        ca_file: null                     # CA certificates for client certificates; required with client_auth
        ca_password_file: null            # file with the password of ca_file, for PKCS12 and JKS
        crl_file: null                    # revocation lists of all these CAs; null: none are checked
        cert_file: null                   # the sidecar's certificate chain; required with SSL
        key_file: null                    # private key of the certificate; null: it is in cert_file
        key_password_file: null           # file with the password of the private key
        verify_hostname: true             # not used for clients
        min_version: TLSv1.2              # TLSv1.2 | TLSv1.3
        cipher_suites: []                 # accepted with TLS 1.2, OpenSSL names; empty: those of OpenSSL
      client_auth: none                   # client certificates: none | optional | required
      allowed_clients: []                 # names (CN) or URIs (SPIFFE ids) of accepted certificates; empty: all of the CA
    identity: client                      # who logs in to brokers: client | sidecar (with cluster.security)

consistency:
  level: session                          # eventual | session | linearizable: see docs/guarantee.md
  scope: service                          # clients that share a session: connection | client_id | service (all clients)
  # wait_timeout_ms: 3000                 # maximum time that a request is held; unset, reads wait 20 s for busy brokers
  on_timeout: error                       # then: error (retriable) | freshest | stale | close
  stall_limit_ms: 100                     # maximum time that produce and fetch wait behind a held request; null: no limit
  write_barrier: auto                     # who waits for a write: none | visible | effective | on_use | auto
  expose_state: false                     # leave ConsistencyState in responses to clients

limits:
  connections: 10000                      # maximum number of client connections
  in_flight_per_connection: 1000          # requests without a response before reading from the connection pauses
  # frame_bytes: 104857600                # largest request or response; unset, streamed responses may be larger
  held_requests: 10000                    # maximum number of held requests
  held_bytes: 67108864                    # maximum size of all held requests
  waiting_response_bytes: 1048576         # size of responses behind a held read before reading from the client pauses
  sessions: 10000                         # maximum number of sessions; the least recently used is forgotten first
  session_idle_ms: 1800000                # an unused session is forgotten after this time
  drain_timeout_ms: 30000                 # time for clients to disconnect after SIGTERM

admin:
  bind: "127.0.0.1:9464"                  # HTTP listener for metrics, health and state
  token_file: null                        # file with the bearer token that requests need, except health checks

logging:
  level: info                             # debug | info | warning | error
  format: text                            # text | json, one event a line
  audit_file: null                        # logins, metadata writes and refused reads, as JSON lines; null: none

state_file: null                          # file that keeps the port of each broker across restarts
