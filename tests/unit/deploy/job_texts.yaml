# Kubernetes cannot change the template of an existing Job. So a change of these texts makes `helm upgrade` fail, and
# needs an upgrade step.
- values: {}
  container: |-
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
  volume: |-
    name: tidegate
    configMap: {name: shop-tidegate}
  annotations: 'tidegate/restart-keys: "ca0adad3542bd61f57313cbc47de8b06c055e143d4a0947466c7aa9c0ff002fc"'
  labels: '{app.kubernetes.io/instance: "shop"}'
- values:
    config:
      cluster: {command_config: /etc/tidegate/a}
      admin: {bind: '[::]:9000'}
      state_file: /var/lib/tidegate/state.json
    requireKafka: true
    image: 1234
    env:
    - {name: NAME, value: 1234}
    envFrom:
    - secretRef: {name: login}
    secrets:
    - name: login
      items:
      - {key: a, path: b}
  container: |-
    name: tidegate
    image: "1234"
    restartPolicy: Always
    args: [run, --config, /etc/tidegate/sidecar.yaml]
    env:
      - name: NAME
        value: "1234"
    envFrom:
      - secretRef:
          name: login
    ports:
      - {name: tidegate-admin, containerPort: 9000}
    # With Kubernetes' default of one second, a busy node would restart the sidecar.
    startupProbe:
      httpGet: {path: /readyz, port: tidegate-admin}
      timeoutSeconds: 5
      periodSeconds: 1
      failureThreshold: 120
    readinessProbe:
      httpGet: {path: /readyz, port: tidegate-admin}
      timeoutSeconds: 5
    livenessProbe:
      httpGet: {path: /livez, port: tidegate-admin}
      timeoutSeconds: 5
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
  volume: |-
    name: tidegate
    projected:
      sources:
        - configMap: {name: shop-tidegate}
        - secret: {"items":[{"key":"a","path":"b"}],"name":"login"}
  annotations: 'tidegate/restart-keys: "7cbd010ae162f222c4783f9e801045ec63dd18638b3302242d51de5dcf6c33db"'
  labels: '{app.kubernetes.io/instance: "shop"}'
