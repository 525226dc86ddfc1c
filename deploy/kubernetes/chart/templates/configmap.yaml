{{- /* The configuration for pods that mount `tidegate.volume`, such as the pods of Jobs. Other pods have it in an annotation. */ -}}
{{- include "tidegate.refuseBlanks" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-tidegate
  annotations:
    tidegate/network-policy: {{ include "tidegate.policyScope" . | quote }}
data:
  sidecar.yaml: |
    {{- include "tidegate.config" . | nindent 4 }}
