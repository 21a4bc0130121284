{{- /*
"stint.settings" works out, as JSON, what the other templates share:

  given      the options of stint.yaml, from .Values.options
  own        the options that the chart sets, except for those. "stint.shard.variables" completes them
  needsToken whether HTTP or gRPC can be reached from outside the pod without a client certificate
  options    all options in effect
  ports      by name: the number in the pod, and whether it has TLS and mutual TLS
  resources  those of a pod
  secrets    by volume: the name of the Secret
  shards     how many there are

Values have their defaults here too. "helm upgrade --reuse-values" stores the installed values.yaml in place of the
new one, so a release that was always upgraded that way still has the values.yaml of its first chart.
*/}}
{{- define "stint.settings" -}}
{{- $name := include "stint.name" . }}
{{- $memory := include "stint.memory" . | fromJson }}
{{- $given := $memory.options }}
{{- $token := .Values.httpToken | default dict }}
{{- $users := .Values.users | default dict }}
{{- $tls := .Values.tls | default dict }}
{{- $mutual := include "stint.switch" (list "tls.mutual" $tls.mutual) }}
{{- $secrets := dict "secret" (.Values.existingSecret | default $name) }}
{{- $own := dict "policies" "/etc/stint/policies.yaml" "watch" "true" "shutdown-delay" "5s" }}

{{- if .Values.rules }}
  {{- $_ := set $own "rules" "/etc/stint/rules.yaml" }}
{{- end }}
{{- if .Values.envoyRules }}
  {{- $_ := set $own "envoy-rules" "/etc/envoy-rules" }}
{{- end }}
{{- if not (hasKey $given "requirepass") }}
  {{- $_ := set $own "requirepass-file" "/etc/secret/password" }}
{{- end }}
{{- $hasToken := or (kindIs "invalid" $token.enabled) (include "stint.switch" (list "httpToken.enabled" $token.enabled)) }}
{{- if $hasToken }}
  {{- $volume := ternary "secret" "token" (empty $token.existingSecret) }}
  {{- $_ := set $secrets $volume ($token.existingSecret | default $secrets.secret) }}
  {{- $_ := set $own "http-token-file" (printf "/etc/%s/%s" $volume ($token.key | default "http-token")) }}
{{- end }}
{{- with $users.existingSecret }}
  {{- $_ := set $secrets "users" . }}
  {{- $_ := set $own "aclfile" (printf "/etc/users/%s" ($users.key | default "users.acl")) }}
{{- end }}

{{- $flags := dict "redis" "addr" "http" "http-addr" "grpc" "grpc-addr" "admin" "admin-addr" }}
{{- $_ := merge $own (dict "addr" "0.0.0.0:6390" "http-addr" "0.0.0.0:6380" "grpc-addr" "0.0.0.0:6382" "admin-addr" "0.0.0.0:6381") }}
{{- if $tls.existingSecret }}
  {{- $_ := set $secrets "tls" $tls.existingSecret }}
  {{- $_ := merge $own (dict "tls-cert" "/etc/tls/tls.crt" "tls-key" "/etc/tls/tls.key") }}
  {{- if $mutual }}
    {{- $_ := set $own "tls-ca" "/etc/tls/ca.crt" }}
  {{- end }}
  {{- range $tls.ports | default (keys $flags) | uniq }}
    {{- $flag := get $flags . | required (printf "tls.ports: %q is not one of redis, http, grpc, admin" .) }}
    {{- $port := . }}
    {{- range get $given $flag | join "," | splitList "," }}
      {{- if not (regexMatch "^($|tls:|unix:|127\\.|localhost:|\\[::1\\])" (trim .)) }}
        {{- fail (printf "options.%s: %q has no TLS, but tls.ports has %s: write tls:%s, or leave %s out of tls.ports" $flag . $port (trim .) $port) }}
      {{- end }}
    {{- end }}
    {{- /* "kubectl exec … -- stint call" uses the first address, and has no certificate. */}}
    {{- $_ := set $own $flag (printf "%stls:%s" (ternary "127.0.0.1:6389," "" (eq . "redis")) (get $own $flag)) }}
  {{- end }}
{{- else if $mutual }}
  {{- fail "tls.mutual: name a Secret with tls.crt, tls.key and ca.crt in tls.existingSecret" }}
{{- end }}

{{- if or (include "stint.switch" (list "clusterPort" .Values.clusterPort)) (get $given "cluster-addr") }}
  {{- $secure := contains "tls:" (get $own "addr") }}
  {{- with get $given "cluster-addr" }}
    {{- if and $secure (not (hasPrefix "tls:" .)) }}
      {{- fail (printf "options.cluster-addr: %q has no TLS, but tls.ports has redis: write tls:%s" . .) }}
    {{- end }}
  {{- end }}
  {{- $_ := set $flags "cluster" "cluster-addr" }}
  {{- $_ := set $own "cluster-addr" (printf "%s0.0.0.0:6392" (ternary "tls:" "" $secure)) }}
{{- end }}

{{- $replicas := int .Values.replicas }}
{{- if or (lt $replicas 1) (eq (mod $replicas 2) 0) }}
  {{- fail "replicas: want 1, 3 or 5, because an even number survives no more failures than one pod less" }}
{{- end }}
{{- $shards := ternary 1 .Values.shards (kindIs "invalid" .Values.shards) | toString }}
{{- if not (regexMatch "^[1-9][0-9]?$" $shards) }}
  {{- fail (printf "shards: %q is not a number from 1 to 99" $shards) }}
{{- end }}
{{- if and (ne $shards "1") (eq $replicas 1) }}
  {{- fail "shards: several need 3 or 5 replicas, because each pod that stops would take its keys with it" }}
{{- end }}
{{- if and (ne $shards "1") (hasKey $given "join") }}
  {{- fail "options.join: each shard needs its own list, which the chart makes: leave it out" }}
{{- end }}
{{- /* One pod has the Raft options too, so that scaling leaves its template as it is. */}}
{{- $joins := or (hasKey $given "join") (hasKey $given "bootstrap-expect") }}
{{- $raft := or (gt $replicas 1) (not (or $joins (hasKey $given "durability"))) }}
{{- if $raft }}
  {{- $_ := set $flags "raft" "raft-addr" }}
  {{- $_ := set $own "raft-addr" "0.0.0.0:7390" }}
{{- end }}

{{- /* A port is the first address of its option that can be reached from outside the pod. */}}
{{- $ports := dict }}
{{- $hasCA := ternary $given $own (hasKey $given "tls-ca") | dig "tls-ca" "" | empty | not }}
{{- range $port, $flag := $flags }}
  {{- range ternary (get $given $flag) (get $own $flag) (hasKey $given $flag) | join "," | splitList "," | reverse }}
    {{- if and (regexMatch ":[0-9]+$" .) (not (regexMatch "^(unix:|(tls:)?(127\\.|localhost:|\\[::1\\]))" .)) }}
      {{- $_ := set $ports $port (dict "number" (regexFind "[0-9]+$" .) "tls" (hasPrefix "tls:" .) "mutual" (and $hasCA (hasPrefix "tls:" .))) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- range $port := list "redis" "admin" "raft" "cluster" }}
  {{- if and (hasKey $flags $port) (not (hasKey $ports $port)) }}
    {{- $flag := get $flags $port }}
    {{- fail (printf "options.%s: %q cannot be reached from outside the pod: want an address such as %s, or leave it out" $flag (get $given $flag | join ",") (get $own $flag)) }}
  {{- end }}
{{- end }}

{{- $needsToken := false }}
{{- range pick $ports "http" "grpc" }}
  {{- $needsToken = or $needsToken (not .mutual) }}
{{- end }}
{{- /* httpToken.enabled=false admits whoever reaches those ports, which protected mode would not. */}}
{{- if and $needsToken (not $hasToken) (not (get $given "http-token-file")) }}
  {{- $_ := set $own "protected-mode" "no" }}
{{- end }}

{{- if $raft }}
  {{- $host := printf "$(POD).%s-nodes" $name }}
  {{- $_ := merge $own (dict
    "node-id" "$(POD)"
    "raft-advertise" (printf "%s:%s" $host $ports.raft.number)
    "client-advertise" (printf "%s%s.%s.svc:%s" (ternary "tls:" "" $ports.redis.tls) $host .Release.Namespace $ports.redis.number)
    "raft-tls-ca" "/etc/secret/ca.crt"
    "raft-tls-cert" "/etc/secret/tls.crt"
    "raft-tls-key" "/etc/secret/tls.key") }}
  {{- if $joins }}
    {{- $_ := merge $own (dict "join" "of the shard" "bootstrap-expect" (toString $replicas)) }}
  {{- else }}
    {{- $_ := set $own "members" "/etc/stint/members" }}
  {{- end }}
{{- end }}
{{- if (.Values.restore | default dict).enabled }}
  {{- if not $raft }}
    {{- fail "restore.enabled: only a cluster can wait for a backup: leave out options.durability, options.join and options.bootstrap-expect" }}
  {{- end }}
  {{- $_ := set $own "await-restore" "true" }}
{{- end }}

{{- with $ports.cluster }}
  {{- $_ := set $own "cluster-advertise" (printf "$(POD).%s-nodes.%s.svc:%s" $name $.Release.Namespace .number) }}
{{- end }}

{{- $options := deepCopy $own }}
{{- range $option, $value := $given }}
  {{- $_ := unset $own $option }}
  {{- $_ := set $options $option $value }}
{{- end }}
{{- dict "given" $given "own" $own "needsToken" $needsToken "options" $options "ports" $ports "resources" $memory.resources "secrets" $secrets "shards" $shards | toJson }}
{{- end }}

{{- /*
"stint.switch" is not empty if a value is on. It takes the value's name and the value. Terraform, Argo CD
and --set-string deliver booleans as text, and a template takes any text for true.
*/}}
{{- define "stint.switch" -}}
{{- $text := last . | default "" | toString | trim | lower }}
{{- if has $text (list "true" "yes" "on" "1") }}true
{{- else if not (has $text (list "false" "no" "off" "0" "")) }}
  {{- fail (printf "%s: %q is neither true nor false" (first .) (toString (last .))) }}
{{- end }}
{{- end }}

{{- /* "stint.seconds" is the shutdown delay, rounded down. As for stint, a plain number is seconds. */}}
{{- define "stint.seconds" -}}
{{- $delay := toString . }}
{{- if not (regexMatch "^([0-9.]+|([0-9.]+(ms|s|m|h))+)$" $delay) }}
  {{- fail (printf "options.shutdown-delay: %q is not a duration such as 5s or 1m30s" $delay) }}
{{- end }}
{{- $start := toDate "2006" "2000" }}
{{- sub (mustDateModify (regexReplaceAll "([0-9.])$" $delay "${1}s") $start | unixEpoch) (unixEpoch $start) }}
{{- end }}
