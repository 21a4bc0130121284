{{- /* This is no hook: with --wait, Helm would run it only once the pods are ready, and they wait for it. */}}
{{- $name := include "stint.name" . }}
{{- $restore := .Values.restore | default dict }}
{{- if and $restore.enabled $restore.existingClaim }}
{{- $s := include "stint.settings" . | fromJson }}
{{- $client := include "stint.job.client" (list . $s) | fromJson }}
{{- with $client.problem }}
  {{- fail (print "restore.existingClaim: " .) }}
{{- end }}
{{- $to := printf "--to=%s%s-0.%s-nodes:%s" $client.scheme $name $name $s.ports.redis.number }}
{{- $args := list "restore" (print "/backup/" ($restore.file | default "") | clean) $to "--wait=10m" "--if-awaited" }}
{{ include "stint.job.plain" (dict "root" . "s" $s "component" "restore" "files" $client.files
  "volumes" (dict "/backup" (dict "name" "backup" "persistentVolumeClaim" (dict "claimName" $restore.existingClaim "readOnly" true)))
  "containers" (list (dict "name" "restore" "args" (concat $args $client.args)))) }}
{{- else if and $restore.enabled $restore.file }}
  {{- fail "restore.file: name the claim that holds it in restore.existingClaim" }}
{{- end }}
