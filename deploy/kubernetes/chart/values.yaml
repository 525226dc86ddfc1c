# The sidecar. Give it a tag, or in production a digest: an image without either is pulled again at every restart.
image: tidegate
# Its configuration: docs/reference/configuration.md. Every change replaces the pods.
# A `state_file` or `logging.audit_file` in /var/lib/tidegate gets an emptyDir there.
config:
  cluster:
    # A list of brokers, or auto: those in the file `command_config`, or else kafka-bootstrap.kafka:9092.
    bootstrap_servers: auto
  limits:
    drain_timeout_ms: 10000
  # Probes and Prometheus come from outside the pod. Without `bind`, port 9464 is open for IPv4 and IPv6; with an image
  # up to 0.7.0, for IPv4 only.
  admin: {}
# Secrets whose keys become files in /etc/tidegate, for the sidecar alone: `- name: kafka-client`. With `items`, only
# some keys, or under other names: ../strimzi.yaml.
secrets: []
# Its environment, as in any container: for `${NAME}` in `config`, and for a cloud's SDK.
env: []
envFrom: []
# Whether the application starts, and the pod gets traffic, only while the sidecar reaches Kafka. Without it, a wrong
# address of the brokers does not stop a rollout.
requireKafka: false
# full or degraded: a new or restarted sidecar has not started until it has at least this guarantee, so a rejected login
# stalls the rollout. While the controllers are down, `full` keeps the pod of such a sidecar out of service.
requireGuarantee: ""
resources:
  requests: {cpu: 100m, memory: 96Mi}
  limits: {memory: 512Mi}       # no CPU limit: throttling would delay produce and fetch

# Whether to deploy the application too; false if another chart includes the sidecar: ../README.md.
deployment: true
# The container that uses the sidecar; any key of a container may be added.
application:
  image: application
  # The chart adds KAFKA_BOOTSTRAP_SERVERS, with the address of the sidecar's first listener, unless it is set here.
  # With variables here, one from the application's `envFrom` wins too, and may bypass the sidecar.
  env: []
replicas: 2
# That of the pod, which a cloud turns into a login.
serviceAccount:
  create: false
  name: ""                      # of an existing one; with `create`, by default the release's
  annotations: {}
  automountToken: false
podLabels: {}
podAnnotations: {}
# As in any pod.
imagePullSecrets: []
nodeSelector: {}
tolerations: []
affinity: {}
topologySpreadConstraints: []
priorityClassName: ""

# true, false, or auto: if the cluster has the Prometheus Operator, which `helm template` cannot see.
# It sends the token in `config.admin.token_file`, if that file comes from `secrets`.
podMonitor: auto
# Those that Prometheus selects PodMonitors by; for kube-prometheus-stack, `release: ITS-RELEASE`.
podMonitorLabels: {}
# For the whole pod: add what the application itself needs.
networkPolicy:
  # true, false, or auto: with `deployment`, if a value below is set, or if an upgrade finds a policy of this chart.
  enabled: auto
  # By default RELEASE-tidegate; RELEASE if this chart is installed by itself with `deployment`.
  name: ""
  # Labels that pods need besides `app.kubernetes.io/instance`; without them, `deployment: false` selects all of the release.
  podLabels: {}
  # Where the brokers are; with neither, at any address. A CIDR covers only its own family, IPv4 or IPv6.
  kafkaNamespace: ""
  kafkaCidrs: []
  # Their ports besides those in `config.cluster.bootstrap_servers`. A token endpoint needs a rule in `egress`.
  # If only `command_config` names the brokers, by default the usual ones: 9092, 9093, 9094, 9096 and 9098.
  kafkaPorts: []
  # DNS servers besides those in `kube-system` and `openshift-dns`, such as 169.254.20.10/32 for NodeLocal DNSCache;
  # without any, port 53 is allowed at every address.
  dnsCidrs: []
  # From where the admin port may be scraped; by default `monitoring`.
  monitoringNamespace: ""
  ingress: []
  egress: []
