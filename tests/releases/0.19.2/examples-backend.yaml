# This file has every key of the metadata backend's configuration, with its default. It runs three controllers and three
# brokers in one process. Only cluster_id and nodes are required, and each node needs an id, roles and an address.
# ${NAME} in any value is replaced by an environment variable. Run `tidegate check FILE` to validate a file.
# docs/reference/backend.md describes each key.

cluster_id: "tidegate-example"            # required: the cluster id that clients see
data_dir: null                            # directory for the metadata log, with a subdirectory for each node; null: keep it in memory
local: null                               # ids of the nodes that this process runs; null: all
noop_interval_ms: 500                     # time between NoOp records, which advance the offset of an idle log; 0: no NoOp records
state_wait_ms: 3000                       # how long a broker waits to reach a read's ConsistencyState before it returns STALE_METADATA; 0: no wait
read_consistency: local                   # consistency of reads that have no ConsistencyState (KIP-1243): local | linearizable

nodes:                                    # required
  - id: 1                                 # required, unique
    roles: [broker]                       # required: controller | broker, or both
    listen: "127.0.0.1:9092"              # required for brokers: the port for clients
    advertised_host: null                 # host that clients connect to; null: the host in `listen`
    replay_delay_ms: 0                    # simulated lag: time from the commit until a change is visible at this broker
    publish_delay_ms: 0                   # further time until the broker applies ACLs and credentials
  - {id: 2, roles: [broker], listen: "127.0.0.1:9093"}
  - {id: 3, roles: [broker], listen: "127.0.0.1:9094"}
  - id: 3001
    roles: [controller]
    controller_listen: "127.0.0.1:9192"   # required for controllers: the port for other nodes and Kafka's tools
  - {id: 3002, roles: [controller], controller_listen: "127.0.0.1:9193"}
  - {id: 3003, roles: [controller], controller_listen: "127.0.0.1:9194"}

quorum:
  election_timeout_ms: 1000               # a candidate without a majority starts another election after this time
  fetch_timeout_ms: 2000                  # a follower that cannot reach the leader starts an election after this time
  ssl:                                    # mutual TLS between nodes; required unless controller_listen is on loopback
    ca_file: null                         # CA certificates for the certificates of nodes, PEM
    ca_password_file: null                # file with the password of ca_file, for PKCS12 and JKS
    crl_file: null                        # revocation lists of all CAs in ca_file, PEM; null: no revocation check
    cert_file: null                       # this process's certificate chain, PEM, for incoming and outgoing connections
    key_file: null                        # the certificate's private key, PEM; null: the key is in cert_file
    key_password_file: null               # file with the password of the private key
    verify_hostname: true                 # whether a controller's certificate must match the host of controller_listen
    min_version: TLSv1.2                  # TLSv1.2 | TLSv1.3
    cipher_suites: []                     # OpenSSL names of the cipher suites for TLS 1.2; empty: OpenSSL's defaults
  allowed_subjects: []                    # subjects of the nodes' certificates, e.g. ["CN=node-1,O=Acme"]

defaults:                                 # for topics that are created without these values
  num_partitions: 1                       # number of partitions
  replication_factor: 1                   # replicas of each partition; at most the number of brokers

security:                                 # security of the ports that clients connect to
  protocol: PLAINTEXT                     # PLAINTEXT | SSL | SASL_PLAINTEXT | SASL_SSL
  ssl:                                    # used if the protocol is SSL or SASL_SSL
    ca_file: null                         # CA certificates for client certificates, PEM; required with client_auth
    ca_password_file: null                # file with the password of ca_file, for PKCS12 and JKS
    crl_file: null                        # revocation lists of all CAs in ca_file, PEM; null: no revocation check
    cert_file: null                       # the brokers' certificate chain, PEM; required with SSL and SASL_SSL
    key_file: null                        # the certificate's private key, PEM; null: the key is in cert_file
    key_password_file: null               # file with the password of the private key
    verify_hostname: true                 # has no effect here, because clients' host names are not checked
    min_version: TLSv1.2                  # TLSv1.2 | TLSv1.3
    cipher_suites: []                     # OpenSSL names of the cipher suites for TLS 1.2; empty: OpenSSL's defaults
  client_auth: none                       # client certificates: none | optional | required
  users_file: null                        # users for SASL PLAIN, one NAME:PASSWORD on each line; null: only SCRAM
  session_lifetime_ms: 3600000            # clients must re-authenticate with SASL after this time; 0: never
  delegation_token_secret_file: null      # file with the secret for delegation tokens; null: delegation tokens are disabled
  authorizer: none                        # none | standard: enforce ACLs like Kafka's StandardAuthorizer
  super_users: []                         # principals with all permissions, e.g. ["User:admin"]
  allow_everyone_if_no_acl_found: false   # allow access to resources without ACLs

admin:
  bind: null                              # address of /metrics, /livez and /readyz; null: none

logging:
  level: info                             # debug | info | warning | error
  format: text                            # text | json
