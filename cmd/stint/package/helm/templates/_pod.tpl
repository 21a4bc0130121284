{{- /* These are what the servers' pods share with those of the Jobs. */}}

{{- define "stint.pod.spec" -}}
automountServiceAccountToken: false
enableServiceLinks: false
{{- $defaults := dict "runAsNonRoot" true "runAsUser" 65532 "runAsGroup" 65532 "fsGroup" 65532 "seccompProfile" (dict "type" "RuntimeDefault") }}
securityContext: {{ include "stint.pod.securityContext" (list . "podSecurityContext" $defaults) }}
{{- range $field := list "imagePullSecrets" "priorityClassName" "runtimeClassName" "serviceAccountName" "tolerations" }}
{{- with get $.Values $field }}
{{ $field }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{- include "stint.strings" . | nindent 2 }}
{{- end }}
{{- end }}

{{- define "stint.pod.container" -}}
image: {{ required "image: name the image that you have built and pushed, such as --set image=registry.example.com/stint:1" .Values.image }}
{{- with .Values.imagePullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
terminationMessagePolicy: FallbackToLogsOnError
{{- $defaults := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) }}
securityContext: {{ include "stint.pod.securityContext" (list . "securityContext" $defaults) }}
{{- end }}

{{- /*
"stint.pod.securityContext" is a security context, as JSON, without its null and empty fields. It takes the
root, the value's name, and the defaults of values.yaml. A release may still store the values.yaml of a chart before
0.5.0, which lacks them. Helm removes a field that is set to null in the same way, so hasDefaults tells the two apart.
*/}}
{{- define "stint.pod.securityContext" -}}
{{- $values := (first .).Values }}
{{- $fields := ternary dict (last .) (hasKey $values "hasDefaults") }}
{{- range $field, $value := get $values (index . 1) | default dict }}
  {{- $_ := set $fields $field $value }}
  {{- if or (kindIs "invalid" $value) (eq (toString $value) "") }}
    {{- $_ := unset $fields $field }}
  {{- else if regexMatch "^(true|false|0|[1-9][0-9]*)$" (toString $value) }}
    {{- /* Kubernetes rejects an ID or a boolean that has come as text. */}}
    {{- $_ := set $fields $field (printf "[%v]" $value | fromJsonArray | first) }}
  {{- end }}
{{- end }}
{{- toJson $fields }}
{{- end }}

{{- /* "stint.pod.mounts" takes the root and the settings. No subPath: Kubernetes does not update such files. */}}
{{- define "stint.pod.mounts" -}}
- {name: tmp, mountPath: /tmp}
- {name: pod, mountPath: /etc/pod, readOnly: true}
{{- range $volume, $_ := (last .).secrets }}
- {name: {{ $volume }}, mountPath: /etc/{{ $volume }}, readOnly: true}
{{- end }}
{{- with (first .).Values.extraVolumeMounts }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- /*
"stint.pod.volumes" takes the root, the settings, the names of the files in /etc/pod, and whether Secrets
may be missing. Each of those files is the pod's annotation stint/NAME, so it belongs to the pod's
revision: no later upgrade changes or deletes it.
*/}}
{{- define "stint.pod.volumes" -}}
{{- $optional := last . -}}
- {name: tmp, emptyDir: {}}
- name: pod
  downwardAPI:
    items:{{ if not (index . 2) }} []{{ end }}
      {{- range index . 2 }}
      - {path: {{ . }}, fieldRef: {fieldPath: "metadata.annotations['stint/{{ . }}']"}}
      {{- end }}
{{- range $volume, $secret := (index . 1).secrets }}
- name: {{ $volume }}
  secret:
    secretName: {{ quote $secret }}
    defaultMode: 0440
    {{- if $optional }}
    optional: true
    {{- end }}
{{- end }}
{{- range (first .).Values.extraVolumes | default list | deepCopy }}
  {{- if and $optional (or .secret .configMap) }}
    {{- $_ := set (or .secret .configMap) "optional" true }}
  {{- end }}
- {{ toJson . }}
{{- end }}
{{- end }}
