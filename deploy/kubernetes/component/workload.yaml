# Adds the same sidecar container as the Helm chart. Kustomize replaces `kind` and `name` with the values of each
# workload.
# Put new settings into long-running.yaml, because Kubernetes cannot change the template of an existing Job.
apiVersion: apps/v1
kind: Deployment
metadata: {name: any}
spec:
  template:
    spec:
      initContainers:
        - name: tidegate
          image: tidegate
          restartPolicy: Always
          args: [run, --config, /etc/tidegate/sidecar.yaml]
          ports: [{name: tidegate-admin, containerPort: 9464}]
          startupProbe:
            httpGet: {path: /livez, port: tidegate-admin}
            timeoutSeconds: 5
            periodSeconds: 1
            failureThreshold: 120
          readinessProbe: {httpGet: {path: /livez, port: tidegate-admin}, timeoutSeconds: 5}
          livenessProbe: {httpGet: {path: /livez, port: tidegate-admin}, timeoutSeconds: 5}
          securityContext:
            runAsNonRoot: true
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
          resources:
            requests: {cpu: 100m, memory: 96Mi}
            limits: {memory: 512Mi}
          volumeMounts: [{name: tidegate, mountPath: /etc/tidegate, readOnly: true}]
      volumes:
        - name: tidegate
          projected:
            sources:
              - configMap: {name: tidegate}
              - secret: {name: tidegate, optional: true}
