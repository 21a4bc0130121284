{{- /* "stint.memory" is .Values.options and .Values.resources, as JSON, once max-memory and the memory limit agree. */}}
{{- define "stint.memory" -}}
{{- $options := include "stint.present" .Values.options | fromJson }}
{{- /* "helm upgrade --reuse-values" cannot remove a value, so an empty one stands for none. */}}
{{- range $option := list "max-memory" "durability" }}
  {{- if eq (get $options $option | toString) "" }}
    {{- $_ := unset $options $option }}
  {{- end }}
{{- end }}
{{- $resources := include "stint.present" .Values.resources | fromJson }}
{{- $requests := include "stint.present" $resources.requests | fromJson }}
{{- $limits := include "stint.present" $resources.limits | fromJson }}
{{- $limit := include "stint.bytes" $limits.memory | int64 }}

{{- /* A release may still store the values.yaml of a chart before 0.4.0, which lacks these keys and has other defaults. */}}
{{- if and $limit (not (and (hasKey .Values "restore") (hasKey .Values "networkPolicy") (hasKey .Values "extraEnv"))) }}
  {{- if eq (get $options "max-memory" | toString) "384MiB" }}
    {{- $_ := unset $options "max-memory" }}
  {{- end }}
  {{- if and (eq (toString $requests.memory) "1Gi") (lt $limit (include "stint.bytes" "1Gi" | int64)) }}
    {{- $_ := unset $requests "memory" }}
  {{- end }}
{{- end }}

{{- if not $limit }}
  {{- if not (hasKey $options "max-memory") }}
    {{- $_ := set $options "max-memory" "384MiB" }}
  {{- end }}
{{- else if ge (get $options "max-memory" | include "stint.bytes" | int64) $limit }}
  {{- fail (printf "options.max-memory: %v is not below resources.limits.memory, %v: want limit = 2 x max-memory + 256Mi, or set options.max-memory=\"\", and it follows the limit" (get $options "max-memory") $limits.memory) }}
{{- end }}
{{- dict "options" $options "resources" (set (set $resources "requests" $requests) "limits" $limits) | toJson }}
{{- end }}

{{- /* "stint.bytes" reads a size of stint or of Kubernetes. Anything else is 0, and is left for them to refuse. */}}
{{- define "stint.bytes" -}}
{{- $size := toString . | lower | nospace }}
{{- $number := regexFind "^[0-9.]+(e\\+?[0-9]+)?" $size }}
{{- $unit := trimPrefix $number $size }}
{{- $bytes := float64 $number }}
{{- range until (get (dict "k" 1 "m" 2 "g" 3 "t" 4) (trunc 1 $unit) | int) }}
  {{- $bytes = mulf $bytes (ternary 1024 1000 (contains "i" $unit)) }}
{{- end }}
{{- int64 $bytes }}
{{- end }}
