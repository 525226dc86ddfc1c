{{- /* The sidecar's configuration, with an admin address that probes can reach; see also `tidegate.containerOfAnyPod`. */ -}}
{{- define "tidegate.config" -}}
{{- $config := deepCopy .Values.config }}
{{- $_ := set $config "admin" (merge ($config.admin | default dict) (dict "bind" "[::]:9464")) }}
{{- $cluster := $config.cluster | default dict }}
{{- if eq (toString $cluster.bootstrap_servers) "auto" }}
{{- /* The password in `command_config` may go only to the brokers of that file, or to those that the values name. */}}
{{- if $cluster.command_config }}
{{- $_ := unset $cluster "bootstrap_servers" }}
{{- else }}
{{- $_ := set $cluster "bootstrap_servers" (list "kafka-bootstrap.kafka:9092") }}
{{- end }}
{{- end }}
{{- toYaml $config }}
{{- end }}

{{- /*
Fails if a key of `config` is null, and the sidecar would refuse a blank there. Helm turns a blank into null, which the
sidecar would take as the wish to switch the protection off. Each rule in keys.json has the path of a `key`, with `*` for
a listener's index. If it has conditions in `ifAny`, one of these other keys must match its regular expression.
*/ -}}
{{- define "tidegate.refuseBlanks" -}}
{{- $values := dict }}
{{- include "tidegate.flatten" (list $values "config" .Values.config) }}
{{- $rules := (.Files.Get "keys.json" | fromJson).blanks }}
{{- range $path, $value := $values }}
{{- $index := regexFind "[0-9]+" $path }}
{{- range $rule := $rules }}
{{- if and (kindIs "invalid" $value) (eq $path (print "config." $rule.key | replace "*" $index)) }}
{{- $refused := empty $rule.ifAny }}
{{- range $key, $pattern := $rule.ifAny }}
{{- $other := get $values (print "config." $key | replace "*" $index) | include "tidegate.name" }}
{{- if regexMatch $pattern $other }}{{ $refused = true }}{{ end }}
{{- end }}
{{- if $refused }}{{ fail (printf "%s is blank or null, which Helm cannot tell apart; %s" $path $rule.remedy) }}{{ end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Takes a mapping, a path and its value. Puts each scalar below the path into the mapping, under its dotted path. */ -}}
{{- define "tidegate.flatten" -}}
{{- $values := index . 0 }}
{{- $path := index . 1 }}
{{- $value := index . 2 }}
{{- if or (kindIs "map" $value) (kindIs "slice" $value) }}
{{- range $key, $below := $value }}
{{- include "tidegate.flatten" (list $values (printf "%s.%v" $path $key) $below) }}
{{- end }}
{{- else }}
{{- $_ := set $values $path $value }}
{{- end }}
{{- end }}

{{- /* Returns a value as text, and replaces each `${NAME:-default}` with its default, because Helm cannot see the sidecar's variables. */ -}}
{{- define "tidegate.withDefaults" -}}
{{ regexReplaceAll `\$\{\w+:?-([^{}$]*)\}` (include "tidegate.name" .) "${1}" }}
{{- end }}

{{- /* The address of the sidecar's first listener, as the application must dial it. A `${NAME}` without a default becomes the key's default. */ -}}
{{- define "tidegate.bootstrap" -}}
{{- $bind := (.Values.config.listeners | default list | first | default dict).bind | include "tidegate.withDefaults" }}
{{- $host := regexReplaceAll ":[^:]*$" $bind "" | replace "[::]" "[::1]" }}
{{- if or (has $host (list "" "0.0.0.0")) (contains "${" $host) }}{{ $host = "127.0.0.1" }}{{ end }}
{{- $host }}{{ regexFind ":[0-9]+$" $bind | default ":19092" }}
{{- end }}

{{- /*
The ConfigMap with the sidecar's address, for an application that has both `envFrom` and an `env` of its own. The address
in `env` would override an address from `envFrom`, and Helm cannot read those sources. So this ConfigMap becomes the first
source in `envFrom`, where any later source overrides it.
*/ -}}
{{- define "tidegate.envConfigMap" -}}
{{- $application := .Values.application | default dict }}
{{- $env := $application.env }}
{{- /* `env: null` counts as the application's own, but `env: []` is the chart's default. */}}
{{- $needed := and $application.envFrom (or $env (not (kindIs "slice" $env))) }}
{{- range $env | default list | compact }}
{{- if eq (toString .name) "KAFKA_BOOTSTRAP_SERVERS" }}{{ $needed = false }}{{ end }}
{{- end }}
{{- if $needed }}{{ .Release.Name }}-tidegate-env{{ end }}
{{- end }}

{{- /* The application's container. The sidecar's address comes first, so that other variables can refer to it. */ -}}
{{- define "tidegate.application" -}}
{{- $container := deepCopy .Values.application }}
{{- include "tidegate.makeText" (list $container "name" "image") }}
{{- $container = merge $container (dict "name" "application") }}
{{- $added := list (dict "name" "KAFKA_BOOTSTRAP_SERVERS" "value" (include "tidegate.bootstrap" .)) }}
{{- /* `--set application.env[1].name=...` leaves the first entry empty. */}}
{{- $own := $container.env | default list | compact }}
{{- range $own }}
{{- if eq (toString .name) "KAFKA_BOOTSTRAP_SERVERS" }}{{ $added = list }}{{ end }}
{{- end }}
{{- with include "tidegate.envConfigMap" . }}
{{- $added = list }}
{{- $_ := set $container "envFrom" (prepend $container.envFrom (dict "configMapRef" (dict "name" .))) }}
{{- end }}
{{- range $own }}{{ include "tidegate.makeText" (list . "name" "value") }}{{ end }}
{{- set $container "env" (concat $added $own) | toYaml }}
{{- end }}

{{- define "tidegate.adminPort" -}}
{{ (include "tidegate.config" . | fromYaml).admin.bind | include "tidegate.withDefaults" | splitList ":" | last }}
{{- end }}

{{- /* Returns a line for each key below a path whose change needs a restart. Takes the path, its value, and the pattern of reloadable paths. */ -}}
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

{{- /* Returns a mapping with its values as text. Kubernetes requires text in labels and annotations, but `--set` can produce numbers. */ -}}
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

{{- /* Returns a name as text, or nothing if it is unset or `false`. Helm reads 1234 as a number, both in a file and after `--set`. */ -}}
{{- define "tidegate.name" -}}
{{- if kindIs "string" . }}{{ . }}{{ else if or . (kindIs "int64" .) (kindIs "float64" .) }}{{ toJson . }}{{ end }}
{{- end }}

{{- /* Takes a mapping and some of its keys, and turns the numbers and booleans there into text, in place. */ -}}
{{- define "tidegate.makeText" -}}
{{- $mapping := first . }}
{{- if kindIs "map" $mapping }}
{{- range $key := rest . }}
{{- $value := get $mapping $key }}
{{- if has (kindOf $value) (list "int64" "float64" "bool") }}{{ $_ := set $mapping $key (toJson $value) }}{{ end }}
{{- end }}
{{- end }}
{{- end }}

{{- /* An entry of `secrets`, as JSON. */ -}}
{{- define "tidegate.secret" -}}
{{- $secret := deepCopy (. | default dict) }}
{{- include "tidegate.makeText" (list $secret "name") }}
{{- range $secret.items }}{{ include "tidegate.makeText" (list . "key" "path") }}{{ end }}
{{- toJson $secret }}
{{- end }}

{{- define "tidegate.serviceAccountName" -}}
{{ include "tidegate.name" .Values.serviceAccount.name | default (ternary .Release.Name "" (not (empty .Values.serviceAccount.create))) }}
{{- end }}
