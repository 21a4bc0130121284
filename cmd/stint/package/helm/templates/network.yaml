{{- $name := include "stint.name" . }}
{{- $policy := .Values.networkPolicy | default dict }}
{{- if $policy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "stint.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "stint.labels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "stint.labels" . | nindent 14 }}
        - podSelector:
            matchLabels: {{- include "stint.job.labels" . | nindent 14 }}
    - ports:
        {{- range omit (include "stint.settings" . | fromJson).ports "raft" }}
        - {port: {{ .number }}}
        {{- end }}
      {{- with $policy.from }}
      from: {{ toJson . }}
      {{- end }}
{{- end }}
