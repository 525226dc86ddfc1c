{{- /* The sidecar, for `initContainers` of any pod; its volume is `tidegate.volume`. */ -}}
{{- define "tidegate.container" -}}
name: tidegate
image: {{ .Values.image }}
restartPolicy: Always
args: [run, --config, /etc/tidegate/sidecar.yaml]
{{- with .Values.env }}
env:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.envFrom }}
envFrom:
  {{- toYaml . | nindent 2 }}
{{- end }}
ports:
  - {name: tidegate-admin, containerPort: {{ include "tidegate.adminPort" . }}}
# With Kubernetes' default of one second, a busy node would restart the sidecar.
startupProbe:
  httpGet: {path: {{ ternary "/readyz" "/livez" .Values.requireKafka }}, port: tidegate-admin}
  timeoutSeconds: 5
  periodSeconds: 1
  failureThreshold: 120
readinessProbe:
  httpGet: {path: {{ ternary "/readyz" "/livez" .Values.requireKafka }}, port: tidegate-admin}
  timeoutSeconds: 5
livenessProbe:
  httpGet: {path: /livez, port: tidegate-admin}
  timeoutSeconds: 5
securityContext:
  runAsNonRoot: true
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
  seccompProfile: {type: RuntimeDefault}
resources:
  {{- toYaml .Values.resources | nindent 2 }}
volumeMounts:
  - {name: tidegate, mountPath: /etc/tidegate, readOnly: true}
{{- end }}

{{- define "tidegate.volume" -}}
name: tidegate
{{- if .Values.secrets }}
projected:
  sources:
    - configMap: {name: {{ .Release.Name }}-tidegate}
    {{- range .Values.secrets }}
    - secret: {{ toJson . }}
    {{- end }}
{{- else }}
configMap: {name: {{ .Release.Name }}-tidegate}
{{- end }}
{{- end }}

{{- define "tidegate.adminPort" -}}
{{ .Values.config.admin.bind | splitList ":" | last }}
{{- end }}

{{- /* `bootstrap_servers` is a list or a text with commas, and an address may lack its port, or have it in a variable. */ -}}
{{- define "tidegate.kafkaPorts" -}}
{{- $ports := list }}
{{- range .Values.config.cluster.bootstrap_servers | join "," | nospace | splitList "," | compact }}
{{- if not (hasSuffix "}" .) }}
{{- $ports = append $ports (regexFind ":[0-9]+$" . | trimPrefix ":" | default "9092") }}
{{- end }}
{{- end }}
{{- range concat $ports (toStrings .Values.networkPolicy.kafkaPorts) | uniq }}
- port: {{ . }}
{{- else }}
{{- fail "set networkPolicy.kafkaPorts to the ports of the brokers, since config.cluster.bootstrap_servers does not show them" }}
{{- end }}
{{- end }}

{{- define "tidegate.labels" -}}
{app.kubernetes.io/instance: {{ .Release.Name }}}
{{- end }}
