# The same patch as workload.yaml, but for a CronJob, whose pod template is nested two levels deeper.
apiVersion: batch/v1
kind: CronJob
metadata: {name: any}
spec:
  jobTemplate:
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
