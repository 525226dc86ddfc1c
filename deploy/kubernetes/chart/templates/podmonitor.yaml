{{- $hasOperator := .Capabilities.APIVersions.Has "monitoring.coreos.com/v1/PodMonitor" }}
{{- if and .Values.podMonitor (or $hasOperator (ne (toString .Values.podMonitor) "auto")) }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}-tidegate
spec:
  selector:
    matchLabels: {{ include "tidegate.labels" . }}
  podMetricsEndpoints:
    - port: tidegate-admin
{{- end }}
