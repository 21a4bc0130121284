{{- range $number := untilStep 1 ((include "stint.settings" . | fromJson).shards | add1 | int) 1 }}
{{- $shard := list $ $number }}
---
# While machines are emptied, one pod at a time may stop.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "stint.shard.name" $shard }}
  labels: {{- include "stint.shard.labels" $shard | nindent 4 }}
spec:
  maxUnavailable: 1
  selector: {{- include "stint.shard.selector" $shard | nindent 4 }}
{{- end }}
