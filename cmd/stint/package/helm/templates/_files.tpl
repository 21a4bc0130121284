{{- /* "stint.files" is the data of the shared ConfigMap: only what reloads. It takes the root and the settings. */}}
{{- define "stint.files" -}}
{{- $values := (first .).Values -}}
policies.yaml: {{ include "stint.file" (list "policies" ($values.policies | default dict)) }}
{{- with $values.rules }}
rules.yaml: {{ include "stint.file" (list "rules" .) }}
{{- end }}
{{- if (last .).own.members }}
members: {{ include "stint.shard.members" (list (list (first .) 1) (last .)) | toJson }}
{{- end }}
{{- end }}

{{- /* "stint.file" is a file for a ConfigMap, given its top key and its value. Text is the whole file, and stays as it is. */}}
{{- define "stint.file" -}}
{{- $value := last . }}
{{- ternary $value (dict (first .) $value | toYaml | printf "%s\n") (kindIs "string" $value) | toJson }}
{{- end }}

{{- define "stint.envoyFiles" -}}
{{- range $name, $file := .Values.envoyRules }}
{{ printf "%s.yaml" (trimSuffix ".yaml" $name) | quote }}: {{ ternary $file (toYaml $file | printf "%s\n") (kindIs "string" $file) | toJson }}
{{- end }}
{{- end }}

{{- /* "stint.optionsFile" is stint.yaml. It takes the root and the settings, whose JSON has rounded long numbers. */}}
{{- define "stint.optionsFile" -}}
{{- $options := dict }}
{{- range $option, $value := (last .).given }}
  {{- $_ := set $options $option (get ((first $).Values.options | default dict) $option | default $value) }}
{{- end }}
{{- toYaml $options | println }}
{{- end }}
