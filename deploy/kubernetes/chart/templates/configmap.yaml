# For Jobs. The pods of a Deployment carry their configuration in the annotation tidegate/config.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-tidegate
  annotations:
    tidegate/network-policy: {{ include "tidegate.policyScope" . | quote }}
data:
  sidecar.yaml: |
    {{- include "tidegate.config" . | nindent 4 }}
