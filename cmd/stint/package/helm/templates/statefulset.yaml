{{- $name := include "stint.name" . }}
{{- $replicas := int .Values.replicas }}
{{- $s := include "stint.settings" . | fromJson }}
{{- $scheme := ternary "HTTPS" "HTTP" $s.ports.admin.tls }}
{{- include "stint.name.check" (list . $s) }}
{{- include "stint.name.refuseChange" (list . $s) }}
{{- include "stint.live.refuse" (list . $s) }}
{{- include "stint.removal.refuse" (list . $s) }}
{{- include "stint.protected.refuse" (list . $s) }}
{{- $annotations := dict "stint/stint.yaml" (include "stint.optionsFile" (list . $s)) }}
{{- if not (has (toString $s.options.watch | lower) (list "true" "yes" "on" "1")) }}
  {{- /* Only the members reload, so a change of the other files restarts the pods. */}}
  {{- $_ := set $annotations "checksum/config" (print (omit (include "stint.files" (list . $s) | fromYaml) "members" | toJson) (include "stint.envoyFiles" .) | sha256sum) }}
{{- end }}
{{- range $number := untilStep 1 (add1 $s.shards | int) 1 }}
{{- $shard := list $ $number }}
{{- $members := and (gt $number 1) $s.own.members }}
{{- with $ }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "stint.shard.name" $shard }}
  labels: {{- include "stint.shard.labels" $shard | nindent 4 }}
  {{- $marks := dict }}
  {{- if gt $number 1 }}
    {{- /* Neither a rollback nor a tool that only renders the chart may drop a shard that has slots. */}}
    {{- $marks = include "stint.keep" . | fromYaml }}
  {{- else if or (gt $replicas 1) (lookup "apps/v1" "StatefulSet" .Release.Namespace $name | include "stint.live.clustered") }}
    {{- $_ := set $marks "stint/clustered" "true" }}
  {{- end }}
  {{- with include "stint.name.dependency" . }}
    {{- $_ := set $marks "stint/dependency" . }}
  {{- end }}
  {{- with $marks }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  replicas: {{ $replicas }}
  serviceName: {{ $name }}-nodes
  # The first pods become ready only together.
  podManagementPolicy: Parallel
  # Gateways find a new pod before a rollout stops the next one.
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "stint.shard.labels" $shard | nindent 6 }}
  # Nothing in here depends on replicas, so scaling restarts no pod.
  template:
    metadata:
      {{- /* The first shard's pods are those without a component. */}}
      {{- $labels := omit (.Values.podLabels | default dict) "app.kubernetes.io/component" }}
      labels: {{- merge (include "stint.shard.labels" $shard | fromYaml) $labels | include "stint.strings" | nindent 8 }}
      annotations: {{- merge $annotations (.Values.podAnnotations | default dict) | include "stint.strings" | nindent 8 }}
    spec:
      {{- include "stint.pod.spec" . | nindent 6 }}
      # After its delay, a stop takes up to 10 s.
      terminationGracePeriodSeconds: {{ get $s.options "shutdown-delay" | include "stint.seconds" | add 15 }}
      {{- with .Values.affinity }}
      affinity: {{ toJson . }}
      {{- end }}
      topologySpreadConstraints:
        {{- range .Values.topologySpreadConstraints | default (list (dict "maxSkew" 1 "topologyKey" "kubernetes.io/hostname" "whenUnsatisfiable" "ScheduleAnyway")) }}
        - {{ set (deepCopy .) "labelSelector" (.labelSelector | default (include "stint.shard.selector" $shard | fromYaml)) | toJson }}
        {{- end }}
      containers:
        - name: stint
          {{- include "stint.pod.container" . | nindent 10 }}
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            {{- include "stint.shard.variables" (list $shard $s) | nindent 12 }}
          ports:
            {{- range $port, $at := $s.ports }}
            - {name: {{ ternary "metrics" $port (eq $port "admin") }}, containerPort: {{ $at.number }}}
            {{- end }}
          # A large state takes a while to load.
          startupProbe:
            httpGet: {path: /healthz, port: metrics, scheme: {{ $scheme }}}
            periodSeconds: 2
            failureThreshold: 150
          # Only a pod that does not answer is restarted.
          livenessProbe:
            httpGet: {path: /healthz, port: metrics, scheme: {{ $scheme }}}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: "/readyz?rollout", port: metrics, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 5
          resources: {{- toYaml $s.resources | nindent 12 }}
          volumeMounts:
            - {name: state, mountPath: /var/lib/stint}
            - {name: config, mountPath: /etc/stint, readOnly: true}
            {{- if $members }}
            - {name: shard, mountPath: /etc/shard, readOnly: true}
            {{- end }}
            {{- if .Values.envoyRules }}
            - {name: envoy-rules, mountPath: /etc/envoy-rules, readOnly: true}
            {{- end }}
            {{- include "stint.pod.mounts" (list . $s) | nindent 12 }}
      volumes:
        - name: config
          configMap: {name: {{ $name }}}
        {{- if $members }}
        - name: shard
          configMap: {name: {{ include "stint.shard.name" $shard }}}
        {{- end }}
        {{- if .Values.envoyRules }}
        - name: envoy-rules
          configMap: {name: {{ $name }}-envoy-rules}
        {{- end }}
        {{- include "stint.pod.volumes" (list . $s (list "stint.yaml") false) | nindent 8 }}
  volumeClaimTemplates:
    - metadata:
        name: state
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources: {requests: {storage: {{ .Values.storage }}}}
{{- end }}
{{- end }}
