{{- if .Values.networkPolicy.enabled }}
{{- with .Values.networkPolicy }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $.Release.Name }}
spec:
  podSelector:
    matchLabels: {{ include "tidegate.labels" $ }}
  policyTypes: [Ingress, Egress]
  ingress:
    - from: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: {{ .monitoringNamespace }}}}}]
      ports: [{port: {{ include "tidegate.adminPort" $ }}}]
    {{- with .ingress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  egress:
    - ports:
        {{- include "tidegate.kafkaPorts" $ | trim | nindent 8 }}
      {{- if or .kafkaNamespace .kafkaCidrs }}
      to:
        {{- with .kafkaNamespace }}
        - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: {{ . }}}}
        {{- end }}
        {{- range .kafkaCidrs }}
        - ipBlock: {cidr: {{ quote . }}}
        {{- end }}
      {{- end }}
    - to: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: kube-system}}}]
      ports: [{port: 53, protocol: UDP}, {port: 53}]
    {{- with .egress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
{{- end }}
