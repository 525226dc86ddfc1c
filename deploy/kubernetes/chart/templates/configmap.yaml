{{- /* For pods with `tidegate.volume`, such as those of Jobs. Other pods carry the configuration in an annotation. */ -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-tidegate
  annotations:
    tidegate/network-policy: {{ include "tidegate.policyScope" . | quote }}
data:
  sidecar.yaml: |
    {{- include "tidegate.config" . | nindent 4 }}
