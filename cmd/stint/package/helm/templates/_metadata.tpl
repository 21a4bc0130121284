{{- /* The instance is the name, not the release, so that two aliases of this chart select different pods. */}}
{{- define "stint.labels" -}}
app.kubernetes.io/name: stint
app.kubernetes.io/instance: {{ include "stint.name" . }}
{{- end }}

{{- /* "stint.job.labels" has another name, so that no selector of the servers matches a Job's pod. */}}
{{- define "stint.job.labels" -}}
app.kubernetes.io/name: stint-job
app.kubernetes.io/instance: {{ include "stint.name" . }}
{{- end }}

{{- /* "stint.keep" annotates what must outlive an uninstall, a rollback and Argo CD's pruning. */}}
{{- define "stint.keep" -}}
helm.sh/resource-policy: keep
argocd.argoproj.io/sync-options: Prune=false
{{- end }}

{{- /* "stint.strings" is a map of labels or annotations. Kubernetes refuses the numbers and booleans that --set makes. */}}
{{- define "stint.strings" -}}
{{- $all := dict }}
{{- range $name, $value := include "stint.present" . | fromJson }}
  {{- $_ := set $all $name (ternary $value (toJson $value) (kindIs "string" $value)) }}
{{- end }}
{{- toYaml $all }}
{{- end }}

{{- /* "stint.present" is a map without its nulls, as JSON. Helm removes only those that override a default. */}}
{{- define "stint.present" -}}
{{- $all := dict }}
{{- range $name, $value := . }}
  {{- if not (kindIs "invalid" $value) }}
    {{- $_ := set $all $name $value }}
  {{- end }}
{{- end }}
{{- toJson $all }}
{{- end }}
