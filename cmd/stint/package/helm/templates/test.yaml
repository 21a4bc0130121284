{{- $name := include "stint.name" . }}
{{- $s := include "stint.settings" . | fromJson }}
{{- $client := include "stint.job.client" (list . $s) | fromJson }}
{{- if not $client.problem }}
{{- $args := append $client.args (printf "--addr=%s%s:6390" $client.scheme $name) }}
apiVersion: v1
kind: Pod
{{- /* The pod stays, or "helm test --logs" would not find it. */}}
{{ include "stint.job.pod" (dict "root" . "s" $s "component" "test" "name" (print $name "-test") "files" $client.files
  "annotations" (dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation")
  "initContainers" (list (dict "name" "decide" "args" (concat (list "call") $args (list "LIMIT" "token-bucket:100:100/s" "helm-test"))))
  "containers" (list (dict "name" "status" "args" (prepend $args "status")))) }}
{{- end }}
