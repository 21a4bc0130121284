{{- $name := include "stint.name" . }}
{{- $backup := .Values.backup | default dict }}
{{- if $backup.schedule }}
{{- $s := include "stint.settings" . | fromJson }}
{{- $client := include "stint.job.client" (list . $s) | fromJson }}
{{- with $client.problem }}
  {{- fail (print "backup.schedule: " .) }}
{{- end }}
{{- $claim := $backup.existingClaim | default (print $name "-backup") }}
{{- $volumes := dict "/backup" (dict "name" "backup" "persistentVolumeClaim" (dict "claimName" $claim)) }}
{{- $keep := $backup.keep | default 7 | int }}
{{- $args := list "backup" "/backup" (printf "--keep=%d" $keep) (printf "--from=%s%s:6390" $client.scheme $name) }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ trunc 45 $name }}-backup
  labels: {{- include "stint.job.labels" . | nindent 4 }}
spec:
  schedule: {{ quote $backup.schedule }}
  concurrencyPolicy: Forbid
  # The image cannot list the claim, so the Jobs' logs name the backups in it.
  successfulJobsHistoryLimit: {{ $keep }}
  jobTemplate:
    spec:
      backoffLimit: 3
      # A Job that cannot start would otherwise prevent all later ones.
      activeDeadlineSeconds: 3600
      template:
        {{- include "stint.job.pod" (dict "root" . "s" $s "component" "backup" "files" $client.files "volumes" $volumes
          "containers" (list (dict "name" "backup" "args" (concat $args $client.args)))) | nindent 8 }}
{{- if not $backup.existingClaim }}
---
# "helm --wait" waits until the claim is bound, and most storage classes bind it only for a pod.
{{ include "stint.job.plain" (dict "root" . "s" $s "component" "bind" "volumes" $volumes
  "containers" (list (dict "name" "bind" "args" (list "--version")))) }}
{{- end }}
{{- end }}
{{- $own := print $name "-backup" }}
{{- if or (and $backup.schedule (not $backup.existingClaim)) (include "stint.live.ours" (list . "PersistentVolumeClaim" $own)) }}
{{- /* The spec of a claim cannot shrink or change its class, so one that is only kept stays as it was rendered. */}}
{{- $live := lookup "v1" "PersistentVolumeClaim" .Release.Namespace $own }}
{{- if and $live (or (not $backup.schedule) $backup.existingClaim) }}
  {{- $backup = dict "storageClass" (dig "metadata" "annotations" "stint/class" "" $live) "storage" $live.spec.resources.requests.storage }}
{{- end }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $own }}
  labels: {{- include "stint.job.labels" . | nindent 4 }}
  annotations: {{- include "stint.keep" . | nindent 4 }}
    stint/class: {{ $backup.storageClass | default "" | quote }}
spec:
  accessModes: [ReadWriteOnce]
  {{- with $backup.storageClass }}
  storageClassName: {{ . }}
  {{- end }}
  resources: {requests: {storage: {{ $backup.storage | default "8Gi" }}}}
{{- end }}
