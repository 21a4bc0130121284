{{- /*
"stint.job.pod" is the metadata and spec of a pod that runs to its end. It takes a dict:

  root, s         the root and the settings
  component       its label
  containers      a list of containers with a name, args and perhaps env
  initContainers  the same
  files           the text of the files in /etc/pod, by name
  volumes         by where they are mounted
  hook            it may run before the release's Secrets exist
  name            and annotations, for a Pod of its own
*/}}
{{- define "stint.job.pod" -}}
{{- $files := .files | default dict }}
{{- $jobs := .root.Values.jobs | default dict }}
{{- /* A mesh's sidecar would never end. */}}
{{- $labels := merge (include "stint.job.labels" .root | fromYaml) (dict "app.kubernetes.io/component" .component "sidecar.istio.io/inject" "false") }}
{{- $annotations := merge (dict "linkerd.io/inject" "disabled") (.annotations | default dict) -}}
metadata:
  {{- with .name }}
  name: {{ . }}
  {{- end }}
  labels: {{- merge $labels ($jobs.podLabels | default dict) | include "stint.strings" | nindent 4 }}
  annotations:
    {{- merge $annotations ($jobs.podAnnotations | default dict) | include "stint.strings" | nindent 4 }}
    {{- range $name, $text := $files }}
    stint/{{ $name }}: {{ toJson $text }}
    {{- end }}
spec:
  restartPolicy: Never
  {{- include "stint.pod.spec" .root | nindent 2 }}
  {{- /* With the servers' anti-affinity, it would fit on no machine that has one. */}}
  {{- with (.root.Values.affinity | default dict).nodeAffinity }}
  affinity: {nodeAffinity: {{ toJson . }}}
  {{- end }}
  {{- range $field, $containers := pick . "initContainers" "containers" }}
  {{ $field }}:
    {{- range $containers }}
    - {{ toYaml . | indent 6 | trim }}
      {{- include "stint.pod.container" $.root | nindent 6 }}
      resources:
        requests: {{ ($jobs.resources).requests | default (dict "cpu" "10m" "memory" "32Mi") | toJson }}
        limits: {{ ($jobs.resources).limits | default (pick $.s.resources.limits "cpu" "memory") | toJson }}
      volumeMounts:
        {{- include "stint.pod.mounts" (list $.root $.s) | nindent 8 }}
        {{- range $path, $volume := $.volumes }}
        - {name: {{ $volume.name }}, mountPath: {{ $path }}}
        {{- end }}
    {{- end }}
  {{- end }}
  volumes:
    {{- include "stint.pod.volumes" (list .root .s (keys $files | sortAlpha) .hook) | nindent 4 }}
    {{- range .volumes }}
    - {{ toJson . }}
    {{- end }}
{{- end }}

{{- /* "stint.job.hook" is a hook's Job. Its dict also has events, weight and seconds, fewer than the 300 that Helm waits. */}}
{{- define "stint.job.hook" -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "stint.name" .root }}-{{ .component }}
  labels: {{- include "stint.job.labels" .root | nindent 4 }}
  annotations:
    helm.sh/hook: {{ .events }}
    helm.sh/hook-weight: {{ quote .weight }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  activeDeadlineSeconds: {{ .seconds }}
  ttlSecondsAfterFinished: 3600
  template: {{- set . "hook" true | include "stint.job.pod" | nindent 4 }}
{{- end }}

{{- /*
"stint.job.plain" is a Job of the release. Its template cannot change, so its name changes with it. One that does
the same work and has not failed stays as it is, or a rollback after a refused upgrade would fail: see "stint.live.ours".
*/}}
{{- define "stint.job.plain" -}}
{{- $template := include "stint.job.pod" . }}
{{- $work := print (include "stint.name" .root) (toJson .containers) (toJson .volumes) | sha256sum | trunc 16 }}
{{- range (lookup "batch/v1" "Job" .root.Release.Namespace "").items }}
  {{- if and (eq (dig "metadata" "annotations" "stint/work" "" .) $work) (not (dig "status" "failed" 0 .)) }}
    {{- $template = dig "metadata" "annotations" "stint/template" "" . }}
  {{- end }}
{{- end -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "stint.name" .root | trunc 45 }}-{{ .component }}-{{ sha256sum $template | trunc 8 }}
  labels: {{- include "stint.job.labels" .root | nindent 4 }}
  annotations: {stint/work: {{ quote $work }}, stint/template: {{ toJson $template }}}
spec:
  backoffLimit: 2
  template: {{- nindent 4 $template }}
{{- end }}

{{- /*
"stint.job.client" is how a Job reaches the port "redis" as the user "default", as JSON: the scheme of the
address, args, files for "stint.job.pod", and a problem if it cannot. It takes the root and the settings.
*/}}
{{- define "stint.job.client" -}}
{{- $release := (first .).Release }}
{{- $s := last . }}
{{- $client := dict "scheme" (ternary "tls:" "" $s.ports.redis.tls) "files" dict }}
{{- $args := list }}
{{- if $s.options.requirepass }}
  {{- $password := (first .).Values.options.requirepass }}
  {{- $_ := set $client.files "password" (ternary $password (toJson $password) (kindIs "string" $password)) }}
  {{- $args = list "--password-file=/etc/pod/password" }}
{{- else if get $s.options "requirepass-file" }}
  {{- $args = list (print "--password-file=" (get $s.options "requirepass-file")) }}
{{- else if $s.options.aclfile }}
  {{- $_ := set $client "problem" "the Job has no password, because options.requirepass-file is empty and there is a users file: leave the user \"default\" out of that file, and the option too" }}
{{- end }}
{{- if $s.ports.redis.tls }}
  {{- $cert := get $s.options "tls-cert" }}
  {{- /* Without mutual TLS the Secret may lack ca.crt, so the server's own certificate is the one to trust. */}}
  {{- $args = concat $args (list (printf "--sni=%s.%s.svc" (include "stint.name" (first .)) $release.Namespace) (print "--cacert=" (get $s.options "tls-ca" | default $cert))) }}
  {{- if get $s.options "tls-ca" }}
    {{- $args = concat $args (list (print "--cert=" $cert) (print "--key=" (get $s.options "tls-key"))) }}
  {{- end }}
{{- end }}
{{- set $client "args" $args | toJson }}
{{- end }}
