{{- /* The sidecar's configuration. An empty `admin:` in the values removes the default address, which probes need. */ -}}
{{- define "tidegate.config" -}}
{{- $config := deepCopy .Values.config }}
{{- $_ := set $config "admin" (merge ($config.admin | default dict) (dict "bind" "0.0.0.0:9464")) }}
{{- toYaml $config }}
{{- end }}

{{- define "tidegate.adminPort" -}}
{{ (include "tidegate.config" . | fromYaml).admin.bind | splitList ":" | last }}
{{- end }}

{{- /* Takes a path, the value there, and the pattern of reloadable paths; gives a line for each other key below it. */ -}}
{{- define "tidegate.restartKeys" -}}
{{- $path := index . 0 }}
{{- $value := index . 1 }}
{{- $reloadable := index . 2 }}
{{- if or (kindIs "map" $value) (eq $path ".listeners") }}
{{- /* One more listener needs a restart, even if all its keys are reloadable. */}}
{{- if and (kindIs "slice" $value) (gt (len $value) 1) }}{{ printf "%s: %d\n" $path (len $value) }}{{ end }}
{{- range $key, $below := $value }}
{{- include "tidegate.restartKeys" (list (printf "%s.%v" $path $key) $below $reloadable) }}
{{- end }}
{{- else if not (or (kindIs "invalid" $value) (regexMatch $reloadable $path)) }}
{{- printf "%s: %s\n" $path (toJson $value) }}
{{- end }}
{{- end }}

{{- /* A mapping with its values as text, which Kubernetes requires of labels and annotations, and `--set` does not give. */ -}}
{{- define "tidegate.texts" -}}
{{- $texts := dict }}
{{- if kindIs "map" . }}
{{- range $key, $value := . }}
{{- if not (kindIs "invalid" $value) }}
{{- $_ := set $texts $key (ternary $value (toJson $value) (kindIs "string" $value)) }}
{{- end }}
{{- end }}
{{- end }}
{{- toYaml $texts }}
{{- end }}
