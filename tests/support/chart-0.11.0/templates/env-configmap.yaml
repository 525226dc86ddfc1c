{{- with include "tidegate.envConfigMap" . }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ . }}
data:
  KAFKA_BOOTSTRAP_SERVERS: {{ include "tidegate.bootstrap" $ | quote }}
{{- end }}
