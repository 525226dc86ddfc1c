{{- if .Values.serviceAccount.create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "tidegate.serviceAccountName" . | quote }}
  annotations:
    {{- include "tidegate.texts" .Values.serviceAccount.annotations | nindent 4 }}
{{- end }}
