{{- /*
Members that are about to go give up their votes while they still run. A rollback runs this as the
target revision has rendered it, so it looks nothing up, and its pod carries its files.
*/}}
{{- $s := include "stint.settings" . | fromJson }}
{{- if $s.own.members }}
{{- $env := list }}
{{- range $option, $value := pick $s.options "raft-tls-ca" "raft-tls-cert" "raft-tls-key" }}
  {{- $env = append $env (dict "name" (print "STINT_" (upper $option | replace "-" "_")) "value" (toString $value)) }}
{{- end }}
{{- $files := dict }}
{{- $containers := list }}
{{- range $number := untilStep 1 (add1 $s.shards | int) 1 }}
  {{- $shard := list $ $number }}
  {{- $name := printf "shard%d" $number }}
  {{- $_ := set $files $name (include "stint.shard.members" (list $shard $s)) }}
  {{- $beyond := include "stint.shard.node" (list $shard $s (int $.Values.replicas)) }}
  {{- $containers = append $containers (dict "name" $name "env" $env "args" (list "resize" (print "--members=/etc/pod/" $name) (print "--join=" $beyond))) }}
{{- end }}
{{ include "stint.job.hook" (dict "root" . "s" $s "component" "resize" "events" "pre-upgrade,pre-rollback" "weight" 2 "seconds" 240
  "containers" $containers "files" $files) }}
{{- end }}
