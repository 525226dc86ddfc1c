{{- if .Values.podMonitor }}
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
