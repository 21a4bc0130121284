{{- $name := include "stint.name" . }}
{{- $ports := (include "stint.settings" . | fromJson).ports -}}
{{- $service := .Values.service | default dict -}}
# For clients. Its ports stay the same if options move those of the pods.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "stint.labels" . | nindent 4 }}
  {{- with $service.annotations }}
  annotations: {{- include "stint.strings" . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $service.type | default "ClusterIP" }}
  {{- if and (eq (toString $service.type) "LoadBalancer") $service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson $service.loadBalancerSourceRanges }}
  {{- end }}
  selector: {{- include "stint.labels" . | nindent 4 }}
  ports:
    - {name: redis, port: 6390, targetPort: redis}
    {{- if $ports.cluster }}
    - {name: cluster, port: 6392, targetPort: cluster}
    {{- end }}
    {{- with $ports.http }}
    - {name: http, port: 6380, targetPort: http, appProtocol: {{ ternary "https" "http" .tls }}}
    {{- end }}
    {{- if $ports.grpc }}
    - {name: grpc, port: 6382, targetPort: grpc, appProtocol: grpc}
    {{- end }}
---
# For the pods themselves, which must find each other before they are ready, and for clients
# that check each pod's health on their own.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  labels: {{- include "stint.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "stint.labels" . | nindent 4 }}
  ports:
    - {name: raft, port: {{ dig "raft" "number" 7390 $ports }}}
    - {name: metrics, port: {{ $ports.admin.number }}}
    {{- with $ports.grpc }}
    - {name: grpc, port: {{ .number }}, appProtocol: grpc}
    {{- end }}
