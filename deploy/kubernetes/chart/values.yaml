# The sidecar's image. Give it a tag, or in production a digest. Without either, Kubernetes pulls the image again at
# every restart.
image: tidegate
# The sidecar's configuration, which docs/reference/configuration.md describes. Every change replaces the pods.
# If `state_file` or `logging.audit_file` is in /var/lib/tidegate, the chart mounts an emptyDir for that folder.
config:
  cluster:
    # A list of brokers, or `auto`. With `auto`, the sidecar uses the brokers in the file `command_config`. Without
    # `command_config`, it uses kafka-bootstrap.kafka:9092.
    bootstrap_servers: auto
  limits:
    drain_timeout_ms: 10000
  # Kubernetes' probes and Prometheus connect from outside the pod, so do not bind the admin port to loopback. Without
  # `bind`, port 9464 is open for IPv4 and IPv6.
  admin: {}
# Secrets to mount in the sidecar's container, such as `- name: kafka-client`. Each key becomes a file in /etc/tidegate.
# Add `items` to mount only some keys, or to rename them. ../strimzi.yaml has an example.
secrets: []
# The sidecar's environment variables, in the usual form for a container. Use them for `${NAME}` in `config`, or for a
# cloud provider's SDK.
env: []
envFrom: []
# If true, the application starts only when the sidecar has reached Kafka, and the pod is ready only while the sidecar
# can reach Kafka. If false, a wrong address of the brokers does not stop a rollout.
requireKafka: false
# Set this to `full` or `degraded` to make the sidecar's startup probe wait for at least that guarantee. If Kafka
# rejects the sidecar's login, the rollout then stops. With `full`, a pod whose sidecar starts or restarts while the
# controllers are down stays out of service until they are back.
requireGuarantee: ""
resources:
  requests: {cpu: 100m, memory: 96Mi}
  limits: {memory: 512Mi}       # there is no CPU limit, because throttling would delay produce and fetch requests

# Whether this chart creates a Deployment with your application. Set it to false if your own chart includes the sidecar.
# See ../README.md.
deployment: true
# Your application's container. You may add any key of a Kubernetes container.
application:
  image: application
  # The chart adds KAFKA_BOOTSTRAP_SERVERS with the address of the sidecar's first listener, unless you set it here.
  # If you list any variables here, a KAFKA_BOOTSTRAP_SERVERS from the application's `envFrom` also overrides the
  # chart's value. The application may then bypass the sidecar.
  env: []
replicas: 2
# The pod's service account. A cloud provider can map it to an identity with which the sidecar logs in to Kafka.
serviceAccount:
  create: false
  name: ""                      # the account's name; with `create: true`, the default is the release's name
  annotations: {}
  automountToken: false
podLabels: {}
podAnnotations: {}
# The following values have their usual meaning in a pod's specification.
imagePullSecrets: []
nodeSelector: {}
tolerations: []
affinity: {}
topologySpreadConstraints: []
priorityClassName: ""

# Whether to create a PodMonitor: true, false or auto. With `auto`, the chart creates it if the cluster has the
# Prometheus Operator. `helm template` cannot detect the operator.
# The PodMonitor sends the admin token from `config.admin.token_file`, if that file comes from `secrets`.
podMonitor: auto
# The labels by which your Prometheus selects PodMonitors. For kube-prometheus-stack, set `release` to the name of that
# stack's Helm release.
podMonitorLabels: {}
# The NetworkPolicy applies to the whole pod. Add the rules that your application needs to `ingress` and `egress`.
networkPolicy:
  # true, false or auto. With `auto`, the chart creates the policy if `deployment` is true, if you set a value below, or
  # if an upgrade finds a policy that this chart has created.
  enabled: auto
  # The policy's name. The default is RELEASE-tidegate. If this chart is not a dependency of another chart and
  # `deployment` is true, the default is RELEASE.
  name: ""
  # Labels by which the policy selects pods, in addition to `app.kubernetes.io/instance`. If you give none and
  # `deployment` is false, the policy selects all pods of the release.
  podLabels: {}
  # The brokers' namespace or CIDRs. If you set neither, the policy allows the brokers' ports at any address. Each CIDR
  # covers only IPv4 or only IPv6.
  kafkaNamespace: ""
  kafkaCidrs: []
  # The brokers' ports, in addition to the ports in `config.cluster.bootstrap_servers` (9092 for `auto`). If only
  # `command_config` names the brokers, the default is 9092, 9093, 9094, 9096 and 9098. For an OAuth token endpoint, add
  # a rule to `egress`.
  kafkaPorts: []
  # DNS servers outside the namespaces `kube-system` and `openshift-dns`, such as 169.254.20.10/32 for NodeLocal
  # DNSCache. If the list is empty, the policy allows port 53 at every address.
  dnsCidrs: []
  # The namespace from which Prometheus may scrape the admin port. The default is `monitoring`.
  monitoringNamespace: ""
  ingress: []
  egress: []
