{{- /*
"stint.protected.refuse" fails if the values leave a port without a credential, and do not set protected-mode. Such
pods would become ready and reject every client, or admit everyone if httpToken.enabled has turned protected mode off.
It takes the root and the settings.
*/}}
{{- define "stint.protected.refuse" -}}
{{- $root := first . }}
{{- $s := last . }}
{{- $chosen := include "stint.removal.options" (list $s.given $root.Values.extraEnv) | fromJson }}
{{- if not (hasKey $chosen "protected-mode") }}
  {{- $options := (include "stint.removal.planned" . | fromJson).options }}
  {{- $isProtected := not (get $s.own "protected-mode") }}
  {{- $wayOut := printf "or admit everyone with --set %soptions.protected-mode=no" (include "stint.name.valuePrefix" $root) }}
  {{- $hasPassword := or $options.requirepass (get $options "requirepass-file") $options.aclfile }}
  {{- if not (or $hasPassword (and $isProtected $s.ports.redis.mutual)) }}
    {{- fail (print "options: there is no password, which protected mode requires: remove the empty requirepass or requirepass-file, " $wayOut) }}
  {{- end }}
  {{- if and $isProtected $s.needsToken (not (get $options "http-token-file")) }}
    {{- fail (print "options: there is no token, which protected mode requires: remove the empty http-token-file, " $wayOut) }}
  {{- end }}
{{- end }}
{{- end }}
