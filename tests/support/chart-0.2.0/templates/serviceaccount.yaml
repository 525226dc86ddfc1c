{{- if .Values.serviceAccount.create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ .Values.serviceAccount.name | default .Release.Name }}
  annotations: {{ toJson .Values.serviceAccount.annotations }}
{{- end }}
