{{- /* Invalid options or files fail an installation or upgrade before it changes anything. Helm keeps the refused revision, so a rollback checks too. */}}
{{- $s := include "stint.settings" . | fromJson }}
{{- $fullname := include "stint.name" . }}
{{- $name := printf "%s-check" $fullname }}
{{- $maps := dict "stint" (include "stint.files" (list . $s)) }}
{{- if .Values.envoyRules }}
  {{- $_ := set $maps "envoy-rules" (include "stint.envoyFiles" . | trim) }}
{{- end }}
{{- $volumes := dict }}
{{- range $directory, $data := $maps }}
{{- $_ := set $volumes (print "/etc/" $directory) (dict "name" $directory "configMap" (dict "name" (print $name "-" $directory))) }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-{{ $directory }}
  labels: {{- include "stint.job.labels" $ | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
    helm.sh/hook-weight: "0"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
data: {{- nindent 2 $data }}
---
{{- end }}
{{- $args := list "check" "--config=/etc/pod/stint.yaml" "--allow-warnings" }}
{{- /* The chart's own Secret is also missing after an installation that has failed this check. */}}
{{- if or .Release.IsInstall (not (or .Values.existingSecret (lookup "v1" "Secret" .Release.Namespace $fullname))) }}
  {{- $args = append $args "--allow-missing-secrets" }}
{{- end }}
{{- $env := prepend (include "stint.shard.variables" (list (list . 1) $s) | fromYamlArray) (dict "name" "POD" "value" (print $fullname "-0")) }}
{{ include "stint.job.hook" (dict "root" . "s" $s "component" "check" "events" "pre-install,pre-upgrade,pre-rollback" "weight" 1 "seconds" 180
  "containers" (list (dict "name" "check" "args" $args "env" $env))
  "files" (dict "stint.yaml" (include "stint.optionsFile" (list . $s))) "volumes" $volumes) }}
