---
# Source: tidegate/templates/networkpolicy.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: "application"
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/instance: application
  policyTypes: [Ingress, Egress]
  ingress:
    - from: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: "monitoring"}}}]
      ports: [{port: 9464}]
  egress:
    - ports:
        - port: 9092
    - to: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: kube-system}}}]
      ports: [{port: 53, protocol: UDP}, {port: 53}]
    # A policy applies to the port of the pod behind a Service. OpenShift's DNS pods listen on 5353, not on 53.
    - to: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: openshift-dns}}}]
      ports: [{port: 5353, protocol: UDP}, {port: 5353}]
    # No selector matches a DNS server on the node, such as NodeLocal DNSCache or GKE's Cloud DNS.
    - ports: [{port: 53, protocol: UDP}, {port: 53}]

---
# Source: tidegate/templates/configmap.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: application-tidegate
  annotations:
    tidegate/network-policy: "release"
data:
  sidecar.yaml: |
    admin:
      bind: '[::]:9464'
    cluster:
      bootstrap_servers:
      - kafka-bootstrap.kafka:9092
    limits:
      drain_timeout_ms: 10000

---
# Source: tidegate/templates/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: "application"
spec:
  replicas: 2
  selector:
    matchLabels: {app.kubernetes.io/instance: "application"}
  template:
    metadata:
      labels:
        app.kubernetes.io/instance: application
      annotations:
        tidegate/restart-keys: "ca0adad3542bd61f57313cbc47de8b06c055e143d4a0947466c7aa9c0ff002fc"
    spec:
      automountServiceAccountToken: false
      # The time for the application to stop, plus the sidecar's limits.drain_timeout_ms.
      terminationGracePeriodSeconds: 45
      # Give the sidecar's image a tag or a digest, or the kubelet pulls it again at every restart.
      initContainers:
        -
          name: tidegate
          image: "tidegate"
          restartPolicy: Always
          args: [run, --config, /etc/tidegate/sidecar.yaml]
          ports:
            - {name: tidegate-admin, containerPort: 9464}
          # With Kubernetes' default of one second, a busy node would restart the sidecar.
          startupProbe:
            httpGet: {path: /livez, port: tidegate-admin}
            timeoutSeconds: 5
            periodSeconds: 1
            failureThreshold: 120
          readinessProbe:
            httpGet: {path: /livez, port: tidegate-admin}
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /livez, port: tidegate-admin}
            timeoutSeconds: 5
            # A hung sidecar cannot shut down cleanly, so the kubelet should not wait for the pod's whole grace period.
            # A sidecar that only lacks CPU time can still forward what it has read.
            terminationGracePeriodSeconds: 10
          securityContext:
            runAsNonRoot: true
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
          resources:
            limits:
              memory: 512Mi
            requests:
              cpu: 100m
              memory: 96Mi
          volumeMounts:
            - {name: tidegate, mountPath: /etc/tidegate, readOnly: true}
      containers:
        -
          env:
          - name: KAFKA_BOOTSTRAP_SERVERS
            value: 127.0.0.1:19092
          image: application
          name: application
      volumes:
        - name: tidegate
          configMap: {name: application-tidegate}
