{{- /*
These take a list of the root and the number of a shard's StatefulSet, from 1. The first has the
names and labels that a release without shards has, because its selector cannot change.
*/}}
{{- define "stint.shard.name" -}}
{{ include "stint.name" (first .) }}{{ if gt (last .) 1 }}-shard{{ last . }}{{ end }}
{{- end }}

{{- define "stint.shard.labels" -}}
{{ include "stint.labels" (first .) }}
{{- if gt (last .) 1 }}
app.kubernetes.io/component: shard{{ last . }}
{{- end }}
{{- end }}

{{- /* "stint.shard.selector" selects the pods of this shard alone. */}}
{{- define "stint.shard.selector" -}}
matchLabels: {{- include "stint.shard.labels" . | nindent 2 }}
{{- if and (eq (last .) 1) (gt (int (first .).Values.shards) 1) }}
matchExpressions: [{key: app.kubernetes.io/component, operator: DoesNotExist}]
{{- end }}
{{- end }}

{{- /* "stint.shard.node" is the Raft address of a pod. It takes the shard, the settings and the pod's ordinal. */}}
{{- define "stint.shard.node" -}}
{{ include "stint.shard.name" (first .) }}-{{ last . }}.{{ include "stint.name" (first (first .)) }}-nodes:{{ (index . 1).ports.raft.number }}
{{- end }}

{{- /* "stint.shard.members" is the members file. It takes the shard and the settings, as does the next. */}}
{{- define "stint.shard.members" -}}
{{- range until (int (first (first .)).Values.replicas) }}
  {{- include "stint.shard.node" (append $ .) | println }}
{{- end }}
{{- end }}

{{- /* "stint.shard.variables" has the chart's options. Unlike arguments, they also reach "kubectl exec … -- stint". */}}
{{- define "stint.shard.variables" -}}
{{- $root := first (first .) }}
{{- $s := last . }}
{{- $own := deepCopy $s.own }}
{{- if $own.join }}
  {{- $_ := set $own "join" (include "stint.shard.members" . | trim | replace "\n" ",") }}
{{- end }}
{{- if gt (last (first .)) 1 }}
  {{- /* The Services have these pods from their start, and until they are added they would be a second limiter. */}}
  {{- $_ := set (unset $own "await-restore") "await-shard" "true" }}
  {{- if $own.members }}
    {{- $_ := set $own "members" "/etc/shard/members" }}
  {{- end }}
{{- end }}
{{- if and (get $own "client-advertise") (include "stint.certifiesShortNames" (list $root $s)) }}
  {{- $_ := set $own "client-advertise" (get $own "client-advertise" | replace (printf ".%s.svc:" $root.Release.Namespace) ":") }}
{{- end }}
{{- /* The image's variables would override stint.yaml. An empty one counts as unset. */}}
{{- $variables := dict }}
{{- range $option, $_ := $s.given }}
  {{- $_ := set $variables $option "" }}
{{- end }}
{{- range $option, $value := $own }}
  {{- $_ := set $variables $option $value }}
{{- end -}}
- {name: STINT_CONFIG, value: /etc/pod/stint.yaml}
{{- range $option, $value := $variables }}
- {name: STINT_{{ $option | upper | replace "-" "_" }}, value: {{ quote $value }}}
{{- end }}
{{- with $root.Values.extraEnv }}
{{ toYaml . }}
{{- end }}
{{- end }}
