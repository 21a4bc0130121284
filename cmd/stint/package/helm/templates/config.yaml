{{- $name := include "stint.name" . }}
{{- $s := include "stint.settings" . | fromJson -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "stint.labels" . | nindent 4 }}
data:
  {{- include "stint.files" (list . $s) | nindent 2 }}
  {{- /* What an upgrade removes stays until the next one. */}}
  {{- if not .Values.rules }}
  {{- with get (include "stint.live.data" (list . $s $name "/etc/stint/rules.yaml") | fromJson) "rules.yaml" }}
  rules.yaml: {{ toJson . }}
  {{- end }}
  {{- end }}
{{- $envoy := include "stint.envoyFiles" . | fromYaml }}
{{- with or $envoy (include "stint.live.data" (list . $s (print $name "-envoy-rules") "/etc/envoy-rules") | fromJson) }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-envoy-rules
  labels: {{- include "stint.labels" $ | nindent 4 }}
data: {{ toJson . }}
{{- end }}
{{- if $s.own.members }}
{{- range $number := untilStep 2 (add1 $s.shards | int) 1 }}
{{- $shard := list $ $number }}
---
# A rollback leaves a shard running, so its members file must stay too.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "stint.shard.name" $shard }}
  labels: {{- include "stint.shard.labels" $shard | nindent 4 }}
  annotations: {{- include "stint.keep" . | nindent 4 }}
data:
  members: {{ include "stint.shard.members" (list $shard $s) | toJson }}
{{- end }}
{{- end }}
