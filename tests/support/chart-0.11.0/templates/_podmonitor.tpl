{{- define "tidegate.hasPodMonitor" -}}
{{- $hasOperator := .Capabilities.APIVersions.Has "monitoring.coreos.com/v1/PodMonitor" }}
{{- if and .Values.podMonitor (or $hasOperator (ne (toString .Values.podMonitor) "auto")) }}true{{ end }}
{{- end }}

{{- /*
The name and key of the Secret that `config.admin.token_file` comes from; nothing if `secrets` does not show that. Helm
cannot see the keys of a Secret without `items`, so such a Secret counts only if it is the only one.
*/ -}}
{{- define "tidegate.adminTokenSecret" -}}
{{- $file := (include "tidegate.config" . | fromYaml).admin.token_file | default "" | toString | clean }}
{{- $path := trimPrefix "/etc/tidegate/" $file }}
{{- $named := list }}
{{- $possible := list }}
{{- if and (ne $path $file) (not (contains "${" $path)) }}
{{- range .Values.secrets }}
{{- $secret := include "tidegate.secret" . | fromJson }}
{{- range $secret.items }}
{{- if eq (toString .path | clean) $path }}
{{- $named = append $named (dict "name" $secret.name "key" .key) }}
{{- end }}
{{- else }}
{{- if not (contains "/" $path) }}
{{- $possible = append $possible (dict "name" $secret.name "key" $path) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- $found := $named | default $possible }}
{{- if eq (len $found) 1 }}{{ first $found | toJson }}{{ end }}
{{- end }}
