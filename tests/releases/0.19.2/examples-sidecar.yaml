# This file has every key of the sidecar's configuration, with its default. Only cluster.bootstrap_servers is required.
# ${NAME} in any value is replaced by an environment variable. Run `tidegate check FILE` to validate a file.
# docs/reference/configuration.md describes each key.

cluster:
  bootstrap_servers: ["127.0.0.1:9092"]   # required: brokers from which all others are discovered
  command_config: null                    # a Kafka client's properties file, to use instead of the section `security`
  allowed_hosts: []                       # hosts at which discovered brokers may be ("*.kafka.example"); empty: see docs/security.md
  address_map: []                         # addresses to connect to instead of the advertised addresses: "kafka:9092=127.0.0.1:9092"
  security:                               # how the sidecar connects to the brokers; for clients, see `listeners`
    protocol: PLAINTEXT                   # PLAINTEXT | SSL | SASL_PLAINTEXT | SASL_SSL
    ssl:                                  # used if the protocol is SSL or SASL_SSL
      ca_file: null                       # trusted CA certificates; null: the system's CA certificates
      ca_password_file: null              # file with the password of ca_file, for PKCS12 and JKS
      crl_file: null                      # revocation lists of all CAs of the brokers' certificates; null: no revocation check
      cert_file: null                     # the sidecar's certificate chain, if brokers require one
      key_file: null                      # the certificate's private key; null: the key is in cert_file
      key_password_file: null             # file with the password of the private key
      verify_hostname: true               # whether a broker's certificate must match its host name
      min_version: TLSv1.2                # TLSv1.2 | TLSv1.3
      cipher_suites: []                   # OpenSSL names of the cipher suites for TLS 1.2; empty: OpenSSL's defaults
    sasl:                                 # used if the protocol is SASL_PLAINTEXT or SASL_SSL
      mechanism: null                     # PLAIN | SCRAM-SHA-256 | SCRAM-SHA-512 | OAUTHBEARER | AWS_MSK_IAM | GSSAPI
      username: null                      # for PLAIN and SCRAM
      password_file: null                 # file with the password; a newline at its end is ignored
      token_file: null                    # file with the OAuth token for OAUTHBEARER; read again for every login
      token_command: []                   # program and arguments that print an OAuth token, or the password for PLAIN
      token_endpoint: null                # URL from which the sidecar gets OAuth tokens, with the client credentials grant
      token_endpoint_ca_file: null        # trusted CA certificates for token_endpoint; null: the system's CA certificates
      token_endpoint_ca_password_file: null # file with the password of token_endpoint_ca_file, for PKCS12 and JKS
      token_endpoint_verify_hostname: true # whether the certificate of token_endpoint must match its host name
      token_connect_timeout_ms: 20000     # timeout for connecting to token_endpoint
      token_read_timeout_ms: 20000        # timeout for the response of token_endpoint
      token_retry_backoff_ms: 100         # pause before the first retry of a failed token request; it doubles with each retry
      token_retry_backoff_max_ms: 10000   # a failed token request is no longer retried after this time
      client_id: null                     # the OAuth client id for token_endpoint
      client_secret_file: null            # file with the secret of client_id
      scope: null                         # the OAuth scope to request from token_endpoint
      token_parameters: []                # further parameters of the request to token_endpoint: NAME=VALUE
      extensions: []                      # SASL extensions for OAUTHBEARER or SCRAM: NAME=VALUE
      aws_region: null                    # region for AWS_MSK_IAM; null: the region in bootstrap_servers, or else AWS_REGION
      aws_profile: null                   # AWS profile; null: AWS's default credentials
      aws_role_arn: null                  # AWS role to assume
      aws_role_session_name: null         # session name for aws_role_arn; null: tidegate
      aws_role_external_id: null          # external id that the role requires
      aws_sts_region: null                # region in which the role is assumed; null: the region in AWS's own configuration
      kerberos_service_name: kafka        # for GSSAPI: first part of the brokers' principal
      kerberos_principal: null            # principal to log in as; null: the owner of the ticket cache
      kerberos_keytab_file: null          # the principal's keytab; null: tickets come from a ticket cache
      kerberos_ticket_cache: null         # ticket cache, in the format of KRB5CCNAME; null: the default cache
  probe:                                  # probes are the sidecar's requests for the brokers' metadata offsets
    idle_interval_ms: null                # time between probes while no request waits; null: 20 s for a broker, 45 s for DescribeQuorum
    min_interval_ms: 2                    # minimum time between probes of a broker while reads wait
    timeout_ms: 1000                      # a broker is down if it has not responded for this time, and others respond much sooner

listeners:                                # the ports for clients; at least one listener
  - name: default                         # unique name for logs
    bind: "127.0.0.1:19092"               # bootstrap port: the clients' bootstrap.servers
    advertised_host: null                 # host that clients connect to; null: the host in `bind`
    node_ports: "19101-19199"             # one port for each broker: node id n gets the first port + n - 1, wrapping around
    advertised_node_ports: null           # with port mapping, the ports that clients connect to; as many as in node_ports
    security:
      protocol: PLAINTEXT                 # PLAINTEXT | SSL; clients can use SASL with either
      ssl:                                # used if the protocol is SSL
        ca_file: null                     # CA certificates for client certificates; required with client_auth
        ca_password_file: null            # file with the password of ca_file, for PKCS12 and JKS
        crl_file: null                    # revocation lists of all CAs in ca_file; null: no revocation check
        cert_file: null                   # the sidecar's certificate chain; required with SSL
        key_file: null                    # the certificate's private key; null: the key is in cert_file
        key_password_file: null           # file with the password of the private key
        verify_hostname: true             # has no effect here, because clients' host names are not checked
        min_version: TLSv1.2              # TLSv1.2 | TLSv1.3
        cipher_suites: []                 # OpenSSL names of the cipher suites for TLS 1.2; empty: OpenSSL's defaults
      client_auth: none                   # client certificates: none | optional | required
      allowed_clients: []                 # names (CN) or URIs (SPIFFE ids) of accepted certificates; empty: any that the CA has signed
    identity: client                      # who logs in to the brokers: client (each client itself) | sidecar (with cluster.security)

consistency:
  level: session                          # eventual | session | linearizable: see docs/guarantee.md
  scope: service                          # which clients see each other's writes: connection | client_id | service (all clients)
  # wait_timeout_ms: 3000                 # how long a request may wait for brokers to catch up; if unset, reads wait up to 20 s while all brokers are busy
  on_timeout: error                       # what a read gets after wait_timeout_ms: error (retriable) | freshest | stale | close
  stall_limit_ms: 100                     # how long a waiting request may delay produce and fetch requests; null: no limit
  write_barrier: auto                     # what a write's response waits for: none | visible | effective | on_use | auto; see docs/guarantee.md
  expose_state: false                     # whether responses to clients keep the field ConsistencyState of KIP-1243

limits:
  connections: 10000                      # maximum number of client connections
  in_flight_per_connection: 1000          # the sidecar stops reading from a client while this many requests have no response
  # frame_bytes: 104857600                # largest request or response; if unset, fetch responses may be larger
  held_requests: 10000                    # maximum number of requests that wait for brokers to catch up
  held_bytes: 67108864                    # maximum total size of the requests that wait for brokers to catch up
  waiting_response_bytes: 1048576         # the sidecar stops reading from a client while this many bytes are queued behind a waiting read
  sessions: 10000                         # maximum number of sessions (see consistency.scope); the least recently used is removed first
  session_idle_ms: 1800000                # an unused session is removed after this time
  drain_timeout_ms: 30000                 # time for clients to disconnect after SIGTERM

admin:
  bind: "127.0.0.1:9464"                  # HTTP address of the status page, the health checks and /metrics
  token_file: null                        # file with the admin token, which HTTP requests must send as a bearer token, except health checks
  allow_remote_without_token: false       # without token_file, also serve the status page, the reports and /token at addresses other than loopback

logging:
  level: info                             # debug | info | warning | error
  format: text                            # text | json (one event on each line)
  audit_file: null                        # file that records logins, metadata writes and refused reads as JSON lines; null: no audit log

state_file: null                          # file that keeps the port of each broker across restarts
