# Every key of the backend's configuration with its default, for three controllers and three brokers in one process.
# Required are cluster_id and, for each node, id, roles and its address; leave out what you do not change. `tidegate
# check FILE` validates a copy; docs/configuration.md says more. ${NAME} in any value takes an environment variable. Keys
# marked (later) accept nothing but their default in this version.

cluster_id: "tidegate-example"            # required: as clients see it
data_dir: null                            # directory for the metadata log, one folder a node; null keeps it in memory
local: null                               # ids of the nodes that this process runs; null for all
noop_interval_ms: 500                     # time between NoOp records, which keep positions moving; 0 for none
state_wait_ms: 3000                       # wait for the token of a request before STALE_METADATA; 0 answers at once
read_consistency: local                   # local: reads without a token show what the broker has | linearizable

nodes:                                    # required: controllers, brokers, or both in one
  - id: 1                                 # required, unique
    roles: [broker]                       # required: controller | broker, or both
    listen: "127.0.0.1:9092"              # required for brokers: the port for clients
    advertised_host: null                 # host that clients are told; null takes that of listen
    replay_delay_ms: 0                    # show committed metadata so late
    publish_delay_ms: 0                   # act upon it (access rules, credentials) so much later than showing it
  - {id: 2, roles: [broker], listen: "127.0.0.1:9093"}
  - {id: 3, roles: [broker], listen: "127.0.0.1:9094"}
  - id: 3001
    roles: [controller]
    controller_listen: "127.0.0.1:9192"   # required for controllers: where nodes and tools reach it
  - {id: 3002, roles: [controller], controller_listen: "127.0.0.1:9193"}
  - {id: 3003, roles: [controller], controller_listen: "127.0.0.1:9194"}

quorum:
  election_timeout_ms: 1000               # without votes for so long, a candidate starts another election
  fetch_timeout_ms: 2000                  # without its leader for so long, a follower stands for election

defaults:                                 # for topics that leave it to the cluster
  num_partitions: 1                       # partitions
  replication_factor: 1                   # replicas; not more than there are brokers

security:                                 # what clients must speak
  protocol: PLAINTEXT                     # PLAINTEXT | SSL | SASL_PLAINTEXT | SASL_SSL
  ssl:                                    # with SSL and SASL_SSL
    ca_file: null                         # who signs certificates of clients, PEM; required with client_auth
    cert_file: null                       # own certificate chain, PEM; required with SSL and SASL_SSL
    key_file: null                        # private key of the certificate, PEM; null: it is in cert_file
    key_password_file: null               # file with the password of the private key
    verify_hostname: true                 # no meaning towards clients
  client_auth: none                       # whether clients must show a certificate: none | optional | required
  users_file: null                        # users of SASL PLAIN, NAME:PASSWORD a line; null offers SCRAM alone
  session_lifetime_ms: 3600000            # log in again after so long, by SASL; 0 for never
  delegation_token_secret_file: null      # file with the secret of delegation tokens; null for no tokens
  authorizer: none                        # none | standard: access rules are enforced as by Kafka's StandardAuthorizer
  super_users: []                         # may do everything, e.g. ["User:admin"]
  allow_everyone_if_no_acl_found: false   # whether everybody may do what no access rule is about

admin:
  bind: null                              # address of /metrics, /livez and /readyz; null for none
  token_file: null                        # (later) file with the bearer token that requests must carry

logging:
  level: info                             # debug | info | warning | error
  format: text                            # text | json
