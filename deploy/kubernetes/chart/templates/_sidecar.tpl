{{- /*
Kubernetes cannot change a Job's template, so an upgrade fails if `tidegate.container` or `tidegate.volume` renders
anything new. Additions belong in _longrunning.tpl.
*/ -}}

{{- /* The sidecar, for `initContainers` of a Job; its volume is `tidegate.volume`, or in a hook `tidegate.hookVolume`. */ -}}
{{- define "tidegate.container" -}}
{{ include "tidegate.containerOfAnyPod" (dict "chart" . "isLongRunning" false) }}
{{- end }}

{{- /*
Takes the chart's context as `chart`, and `isLongRunning`. Helm's template names are global, so this name must not be one
that a parent chart would give to its own wrapper of `tidegate.container`.
*/ -}}
{{- define "tidegate.containerOfAnyPod" -}}
{{- $isLongRunning := .isLongRunning }}
{{- with .chart -}}
name: tidegate
image: {{ include "tidegate.name" .Values.image | quote }}
restartPolicy: Always
args: [run, --config, /etc/tidegate/sidecar.yaml]
{{- $env := .Values.env | default list | deepCopy }}
{{- range $env }}{{ include "tidegate.makeText" (list . "name" "value") }}{{ end }}
{{- with $env }}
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
{{- $required := .Values.requireGuarantee | default "" | toString | lower }}
{{- if not (has $required (list "" "full" "degraded")) }}
{{- fail (printf "requireGuarantee must be full or degraded, not %s" $required) }}
{{- end }}
startupProbe:
  {{- if $required }}
  httpGet: {path: "/readyz?require_guarantee={{ $required }}", port: tidegate-admin}
  {{- else }}
  httpGet: {path: {{ ternary "/readyz" "/livez" .Values.requireKafka }}, port: tidegate-admin}
  {{- end }}
  timeoutSeconds: 5
  periodSeconds: 1
  {{- /* A restarted sidecar may already forward records while this probe still fails. It must not be killed every two minutes. */}}
  failureThreshold: {{ if $required }}3600{{ else }}120{{ end }}
readinessProbe:
  httpGet: {path: {{ ternary "/readyz" "/livez" .Values.requireKafka }}, port: tidegate-admin}
  timeoutSeconds: 5
livenessProbe:
  httpGet: {path: /livez, port: tidegate-admin}
  timeoutSeconds: 5
  {{- if $isLongRunning }}
  # A hung sidecar cannot shut down cleanly, so the kubelet should not wait for the pod's whole grace period.
  # A sidecar that only lacks CPU time can still forward what it has read.
  terminationGracePeriodSeconds: 10
  {{- end }}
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
  {{- if and $isLongRunning (include "tidegate.needsDataVolume" .) }}
  # Mounted one level above /var/lib/tidegate, so that a volume which a patch mounts there takes precedence.
  # The second mount only makes the kubelet create that folder.
  - {name: tidegate-var-lib, mountPath: /var/lib}
  - {name: tidegate-var-lib, mountPath: /mnt/tidegate-var-lib, subPath: tidegate}
  {{- end }}
{{- end }}
{{- end }}

{{- define "tidegate.volume" -}}
name: tidegate
{{- if .Values.secrets }}
projected:
  sources:
    - configMap: {name: {{ .Release.Name }}-tidegate}
    {{- range .Values.secrets }}
    - secret: {{ include "tidegate.secret" . }}
    {{- end }}
{{- else }}
configMap: {name: {{ .Release.Name }}-tidegate}
{{- end }}
{{- end }}

{{- /*
For a long-running pod that mounts `tidegate.volume`, and so reloads the ConfigMap in place. These annotations change, and
replace the pod, with the keys that a reload does not apply.
*/ -}}
{{- define "tidegate.annotations" -}}
{{- $reloadable := (.Files.Get "keys.json" | fromJson).reloadable }}
{{- $keys := include "tidegate.restartKeys" (list "" (include "tidegate.config" . | fromYaml) $reloadable) -}}
tidegate/restart-keys: {{ sha256sum $keys | quote }}
{{- end }}

{{- /*
Helm runs a hook before it creates or updates the ConfigMap. So the pod of a hook carries the configuration in an
annotation, which its volume turns into the file.
*/ -}}
{{- define "tidegate.hookAnnotations" -}}
tidegate/config: {{ include "tidegate.config" . | toJson }}
{{- end }}

{{- define "tidegate.hookVolume" -}}
name: tidegate
projected:
  sources:
    - downwardAPI:
        items: [{path: sidecar.yaml, fieldRef: {fieldPath: "metadata.annotations['tidegate/config']"}}]
    {{- range .Values.secrets }}
    - secret: {{ include "tidegate.secret" . }}
    {{- end }}
{{- end }}

{{- define "tidegate.labels" -}}
{app.kubernetes.io/instance: {{ quote .Release.Name }}}
{{- end }}
