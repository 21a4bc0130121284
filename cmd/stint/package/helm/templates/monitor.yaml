{{- $name := include "stint.name" . }}
{{- if include "stint.switch" (list "serviceMonitor" .Values.serviceMonitor) }}
{{- $s := include "stint.settings" . | fromJson }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels: {{- merge (include "stint.labels" . | fromYaml) (.Values.serviceMonitorLabels | default dict) | include "stint.strings" | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "stint.labels" . | nindent 6 }}
  endpoints:
    - port: metrics
      {{- if $s.ports.admin.tls }}
      {{- $secret := $s.secrets.tls | default $s.secrets.secret }}
      scheme: https
      tlsConfig:
        serverName: {{ $name }}.{{ .Release.Namespace }}.svc
        ca: {secret: {name: {{ $secret }}, key: ca.crt}}
        {{- if get $s.options "tls-ca" }}
        cert: {secret: {name: {{ $secret }}, key: tls.crt}}
        keySecret: {name: {{ $secret }}, key: tls.key}
        {{- end }}
      {{- end }}
{{- end }}
