{{- /* Returns which pods the NetworkPolicy selects, `release` or `deployment`. Returns nothing if the chart creates no policy. */ -}}
{{- define "tidegate.policyScope" -}}
{{- $policy := .Values.networkPolicy | default dict }}
{{- if $policy.enabled }}
{{- if eq (include "tidegate.formerPolicyScope" .) "release" -}}
release
{{- else if and (include "tidegate.deploymentLabels" .) (ne (include "tidegate.name" $policy.name) .Release.Name) -}}
deployment
{{- else if or .Values.deployment (ne (toString $policy.enabled) "auto") (omit $policy "enabled" | values | compact) -}}
release
{{- end }}
{{- end }}
{{- end }}

{{- /*
Returns the scope of the policy that this chart has created earlier in the release, if any. An upgrade must keep that
policy, because it may be what allows the traffic to Kafka. The ConfigMap records the scope, so that an upgrade needs no
permission to read policies.
*/ -}}
{{- define "tidegate.formerPolicyScope" -}}
{{- if .Release.IsUpgrade }}
{{- with lookup "v1" "ConfigMap" .Release.Namespace (print .Release.Name "-tidegate") }}
{{- get (.metadata.annotations | default dict) "tidegate/network-policy" }}
{{- end }}
{{- end }}
{{- end }}

{{- /* If the chart is a dependency, other pods have the release's label too. So the pods of its Deployment get an additional label. */ -}}
{{- define "tidegate.deploymentLabels" -}}
{{- if and .Values.deployment (include "tidegate.isDependency" .) -}}
tidegate/deployment: "true"
{{- end }}
{{- end }}

{{- define "tidegate.isDependency" -}}
{{- if contains "/charts/" .Template.BasePath }}true{{ end }}
{{- end }}

{{- /* Helm cannot read the brokers' ports from a file in a Secret. */ -}}
{{- define "tidegate.guessesKafkaPorts" -}}
{{- $cluster := (include "tidegate.config" . | fromYaml).cluster | default dict }}
{{- if and $cluster.command_config (not $cluster.bootstrap_servers) (not .Values.networkPolicy.kafkaPorts) }}true{{ end }}
{{- end }}

{{- /*
`bootstrap_servers` is a list or a text with commas, and an address may lack its port, or have it in a variable. The value
`auto` has no port either, so it allows Kafka's default port.
*/ -}}
{{- define "tidegate.kafkaPorts" -}}
{{- $ports := list }}
{{- if include "tidegate.guessesKafkaPorts" . }}{{ $ports = list "9092" "9093" "9094" "9096" "9098" }}{{ end }}
{{- range (.Values.config.cluster | default dict).bootstrap_servers | join "," | nospace | splitList "," | compact }}
{{- if not (hasSuffix "}" .) }}
{{- $ports = append $ports (regexFind ":[0-9]+$" . | trimPrefix ":" | default "9092") }}
{{- end }}
{{- end }}
{{- range concat $ports (toStrings .Values.networkPolicy.kafkaPorts) | uniq }}
- port: {{ ternary . (quote .) (regexMatch "^[0-9]+$" .) }}
{{- else }}
{{- fail "set networkPolicy.kafkaPorts to the ports of the brokers, since config.cluster.bootstrap_servers does not show them" }}
{{- end }}
{{- end }}
