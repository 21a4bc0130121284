{{- $name := include "stint.name" . }}
{{- if or (not .Values.existingSecret) (include "stint.live.ours" (list . "Secret" $name)) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "stint.labels" . | nindent 4 }}
  # It lives as long as the volumes. The next installation of this name adopts both.
  annotations: {{- include "stint.keep" . | nindent 4 }}
data:
{{- with lookup "v1" "Secret" .Release.Namespace $name }}
  {{- toYaml .data | nindent 2 }}
{{- else }}
  {{- $ca := genCA "stint nodes" 3650 }}
  {{- $node := genSignedCert "stint" nil (list (printf "*.%s-nodes" $name)) 3650 $ca }}
  password: {{ randAlphaNum 32 | b64enc }}
  http-token: {{ randAlphaNum 32 | b64enc }}
  ca.crt: {{ $ca.Cert | b64enc }}
  tls.crt: {{ $node.Cert | b64enc }}
  tls.key: {{ $node.Key | b64enc }}
{{- end }}
{{- end }}
