{{- if .Values.deployment }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels: {{ include "tidegate.labels" . }}
  template:
    metadata:
      labels:
        {{- merge (include "tidegate.labels" . | fromYaml) .Values.podLabels | toYaml | nindent 8 }}
    spec:
      {{- if or .Values.serviceAccount.name .Values.serviceAccount.create }}
      serviceAccountName: {{ .Values.serviceAccount.name | default .Release.Name }}
      {{- end }}
      automountServiceAccountToken: {{ .Values.serviceAccount.automountToken }}
      # The application's own time, then the sidecar's drain.
      terminationGracePeriodSeconds: {{ add 35 (div .Values.config.limits.drain_timeout_ms 1000) }}
      initContainers:
        -
          {{- include "tidegate.container" . | nindent 10 }}
      containers:
        - name: application
          {{- toYaml .Values.application | nindent 10 }}
      volumes:
        -
          {{- include "tidegate.volume" . | nindent 10 }}
{{- end }}
