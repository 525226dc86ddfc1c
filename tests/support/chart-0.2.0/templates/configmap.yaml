apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-tidegate
data:
  sidecar.yaml: |
    {{- toYaml .Values.config | nindent 4 }}
