{{- if include "tidegate.hasPodMonitor" . }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}-tidegate
  {{- with .Values.podMonitorLabels }}
  labels:
    {{- include "tidegate.texts" . | nindent 4 }}
  {{- end }}
spec:
  selector:
    matchLabels: {{ include "tidegate.labels" . }}
  podMetricsEndpoints:
    - port: tidegate-admin
      {{- with include "tidegate.adminTokenSecret" . }}
      authorization:
        credentials: {{ . }}
      {{- end }}
{{- end }}
