{{- /* These are what the servers' pods share with those of the Jobs. */}}

{{- define "stint.pod.spec" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  seccompProfile: {type: RuntimeDefault}
{{- range $field := list "imagePullSecrets" "priorityClassName" "serviceAccountName" "tolerations" }}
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
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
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
