# A small application, its sidecar, and Tidegate's metadata backend (three controllers, three brokers), with Prometheus
# and Grafana.
#
#   docker compose up --build --wait
#   docker compose logs -f application                                             shows that the application finds every new topic
#   http://127.0.0.1:3000/d/tidegate                                               the dashboard in Grafana
#   http://127.0.0.1:9090/alerts                                                   the alerts in Prometheus
#   kafka-topics.sh --bootstrap-server 127.0.0.1:19092 --create --topic tide       from this machine
#   bootstrap.servers=sidecar:29092                                                from a container in the network tidegate_default
#
# Without its sidecar, the application fails to find about every third topic that it has just created:
#
#   APPLICATION_BOOTSTRAP=backend:9092 docker compose up application
#
# To use three Apache Kafka nodes instead of the metadata backend (clients on this machine connect to 127.0.0.1:39092):
#
#   docker compose --profile kafka up --build --wait application-kafka
#   docker compose --profile kafka down                                            without --profile, the Kafka nodes keep running
#
# All ports are published on the loopback interface only.
name: tidegate

x-tidegate: &tidegate
  image: &tidegate-image ${TIDEGATE_IMAGE:-tidegate}
  pull_policy: never
  # Mount the whole folder. A file that is mounted alone keeps its old content when an editor or `sed -i` replaces it.
  volumes: ["./deploy:/etc/tidegate:ro"]
  restart: unless-stopped
  # limits.drain_timeout_ms, plus some seconds for responses in flight.
  stop_grace_period: 20s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  mem_limit: 512m
  pids_limit: 100

x-healthcheck: &healthcheck
  # These times are the same as in deploy/Dockerfile, and are long enough for a busy machine. A service is healthy as
  # soon as one check succeeds.
  interval: 5s
  timeout: 10s
  start_period: 120s
  retries: 3

x-application: &application
  image: &application-image ${APPLICATION_IMAGE:-tidegate-application}
  pull_policy: never
  restart: unless-stopped
  init: true
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  mem_limit: 256m
  pids_limit: 50

x-kafka: &kafka
  image: ${KAFKA_IMAGE:-apache/kafka:4.4.0@sha256:833b867a9585a141da455dc2b57431c65cbccb27f11c91f694444cca9f777e0f}
  profiles: [kafka]
  restart: unless-stopped
  healthcheck:
    <<: *healthcheck
    # The command has no spaces, because Podman splits arguments at spaces.
    test: ["CMD", "bash", "-c", "</dev/tcp/127.0.0.1/9092"]

x-kafka-environment: &kafka-environment
  CLUSTER_ID: dGlkZWdhdGUtY29tcG9zZQ
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka-1:9093,2@kafka-2:9093,3@kafka-3:9093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: PLAINTEXT
  KAFKA_AUTHORIZER_CLASS_NAME: org.apache.kafka.metadata.authorizer.StandardAuthorizer
  KAFKA_SUPER_USERS: User:ANONYMOUS
  KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 3
  KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 3
  KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: 2
  KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0

services:
  # The next two services only build images, and start no container. If several services built the same tag at once,
  # they would fail with "already exists". So the other services depend on these two, in every profile.
  tidegate-image:
    image: *tidegate-image
    build:
      context: .
      dockerfile: deploy/Dockerfile
      args: &args
        # The value comes from the environment. If the variable is not set, the Dockerfile's default applies.
        PYTHON_IMAGE:
    scale: 0

  application-image:
    image: *application-image
    build:
      context: deploy/application
      args: *args
    scale: 0

  application:
    <<: *application
    environment:
      KAFKA_BOOTSTRAP_SERVERS: ${APPLICATION_BOOTSTRAP:-sidecar:29092}
    depends_on:
      application-image: {condition: service_started}
      sidecar: {condition: service_healthy}

  backend:
    <<: *tidegate
    command: [backend, --config, /etc/tidegate/backend.yaml]
    # `docker compose down --volumes` erases the cluster.
    volumes: ["./deploy:/etc/tidegate:ro", "backend-data:/var/lib/tidegate:rw"]
    depends_on:
      tidegate-image: {condition: service_started}

  sidecar:
    <<: *tidegate
    command: [run, --config, /etc/tidegate/sidecar.yaml]
    ports:
      - "127.0.0.1:19092:19092"
      - "127.0.0.1:19101-19103:19101-19103"
      - "127.0.0.1:9464:9464"
    depends_on:
      tidegate-image: {condition: service_started}
      backend: {condition: service_healthy}

  prometheus:
    image: ${PROMETHEUS_IMAGE:-prom/prometheus:v3.5.3@sha256:ddc2493835a1509976d5e4e0c94199c4f843ce1f42dd6bcfc8231ba734a93ff7}
    command: [--config.file=/etc/prometheus/prometheus.yml, --storage.tsdb.path=/tmp/data, --storage.tsdb.retention.time=1d]
    restart: unless-stopped
    volumes: ["./deploy:/etc/prometheus:ro"]
    tmpfs:
      # Prometheus keeps its data in /tmp, because every user may write there. Another folder would not work everywhere.
      # runc before 1.1.8 ignores `mode` and keeps the mode of the image's folder, and Podman refuses the option `uid`.
      - "/tmp:mode=1777"
      # This folder is not used. Without a mount here, each new container would leave an anonymous volume behind.
      - /prometheus
    ports: ["127.0.0.1:9090:9090"]
    depends_on:
      sidecar: {condition: service_healthy}
    healthcheck:
      <<: *healthcheck
      # Every version of promtool has this command. It checks that queries work, and not only that the port is open.
      test: ["CMD", "promtool", "query", "instant", "http://127.0.0.1:9090", "up"]

  grafana:
    image: ${GRAFANA_IMAGE:-grafana/grafana:12.3.0@sha256:70d9599b186ce287be0d2c5ba9a78acb2e86c1a68c9c41449454d0fc3eeb84e8}
    restart: unless-stopped
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_SECURITY_DISABLE_INITIAL_ADMIN_CREATION: "true"
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
      GF_ANALYTICS_CHECK_FOR_PLUGIN_UPDATES: "false"
      # Otherwise each new container would download plugins that the dashboard does not use.
      GF_PLUGINS_PREINSTALL_DISABLED: "true"
    volumes:
      - "./deploy/monitoring/grafana/datasources.yaml:/etc/grafana/provisioning/datasources/tidegate.yaml:ro"
      - "./deploy/monitoring/grafana/dashboards.yaml:/etc/grafana/provisioning/dashboards/tidegate.yaml:ro"
      - "./deploy/monitoring:/etc/grafana/boards:ro"
    ports: ["127.0.0.1:3000:3000"]
    depends_on:
      prometheus: {condition: service_healthy}
    healthcheck:
      <<: *healthcheck
      test: ["CMD", "wget", "-q", "-O", "/dev/null", "http://127.0.0.1:3000/api/health"]

  application-kafka:
    <<: *application
    profiles: [kafka]
    environment:
      KAFKA_BOOTSTRAP_SERVERS: sidecar-kafka:29092
      RECORDS: "1"
    depends_on:
      application-image: {condition: service_started}
      sidecar-kafka: {condition: service_healthy}

  sidecar-kafka:
    <<: *tidegate
    profiles: [kafka]
    command: [run, --config, /etc/tidegate/sidecar-kafka.yaml]
    ports:
      - "127.0.0.1:39092:39092"
      - "127.0.0.1:39101-39103:39101-39103"
      - "127.0.0.1:9465:9464"
    depends_on:
      tidegate-image: {condition: service_started}
      kafka-1: {condition: service_healthy}
      kafka-2: {condition: service_healthy}
      kafka-3: {condition: service_healthy}

  kafka-1:
    <<: *kafka
    environment:
      <<: *kafka-environment
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-1:9092

  kafka-2:
    <<: *kafka
    environment:
      <<: *kafka-environment
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-2:9092

  kafka-3:
    <<: *kafka
    environment:
      <<: *kafka-environment
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-3:9092

volumes:
  backend-data:
