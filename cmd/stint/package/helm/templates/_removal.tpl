{{- /*
An upgrade takes only the values that it is given, so a forgotten flag removes a limit or a protection, and the
result is still valid. These compare the new values with what is installed. Tools that only render the chart find nothing.
*/}}

{{- /* "stint.removal.refuse" fails on each removal that confirmRemoval does not list. It takes the root and the settings. */}}
{{- define "stint.removal.refuse" -}}
{{- $root := first . }}
{{- $prefix := include "stint.name.valuePrefix" $root }}
{{- $confirmed := $root.Values.confirmRemoval | default list | join "," | nospace | splitList "," | compact }}
{{- $planned := include "stint.removal.planned" . | fromJson }}
{{- $kept := include "stint.removal.protections" $planned | fromJson }}
{{- range $confirmed }}
  {{- /* A confirmation that stayed in a values file would let the next accident pass. */}}
  {{- if has . (values $kept) }}
    {{- fail (printf "confirmRemoval: %s is set, so take it off this list. With --reuse-values, add --set %sconfirmRemoval=\"\"" . $prefix) }}
  {{- end }}
{{- end }}
{{- $lines := list }}
{{- $removed := list }}
{{- $installed := include "stint.removal.installed" (list $root $planned) | fromJson }}
{{- $renamed := include "stint.removal.renamed" (list $installed $planned $confirmed) | fromJsonArray }}
{{- range $what, $value := include "stint.removal.protections" $installed | fromJson }}
  {{- $isMoved := hasKey $kept $what }}
  {{- $isEdited := has $value (values $kept) }}
  {{- if not (or $isMoved $isEdited (has $value $renamed) (has $value $confirmed)) }}
    {{- $flag := printf "--set %s%s" $prefix $value }}
    {{- if regexMatch "^(policies|rules|envoyRules\\..*)$" $value }}
      {{- $flag = printf "--set-file %s%s=FILE" $prefix $value }}
    {{- else if eq $value "password" }}
      {{- $flag = printf "an empty %soptions.requirepass or %soptions.requirepass-file" $prefix $prefix }}
    {{- end }}
    {{- $lines = append $lines (printf "\n  %s (%s)" $what $flag) }}
    {{- $removed = append $removed $value }}
  {{- end }}
{{- end }}
{{- if $removed }}
  {{- $next := "" }}
  {{- range $option := list "rules" "envoy-rules" }}
    {{- if and (get $installed.options $option) (not (get $planned.options $option)) }}
      {{- $next = printf "%s\nThe %s then stay in force without their files, until \"stint apply --remove %s\"." $next $option $option }}
    {{- end }}
  {{- end }}
  {{- fail (printf "this upgrade would remove:%s\nIf you forgot a flag or a values file (-f), repeat it; \"helm get values %s\" shows the installed values. To remove this on purpose, add --set '%sconfirmRemoval={%s}'%s"
    (join "" $lines) $root.Release.Name $prefix (concat $confirmed $removed | uniq | join ",") $next) }}
{{- end }}
{{- end }}

{{- /*
"stint.removal.protections" is what a revision limits and protects, as JSON: by description, the name of the value
that provides it. It takes what "stint.removal.planned" and "stint.removal.installed" return:

  name                           as of "stint.name"
  given, secrets                 as in the settings
  options                        as of "stint.removal.options"
  files, envoy                   the data of the two ConfigMaps
  service, networkPolicy         their specs
  backup                         whether there is a CronJob
*/}}
{{- define "stint.removal.protections" -}}
{{- $options := .options }}
{{- $given := .given }}
{{- $all := dict }}

{{- range $option := list "policies" "rules" }}
  {{- $own := eq (get $options $option | toString) (printf "/etc/stint/%s.yaml" $option) }}
  {{- /* A file that Helm cannot parse has the key Error, so it counts, and "stint check" reports the mistake. */}}
  {{- if and $own (get $.files (print $option ".yaml") | fromYaml | values | compact) }}
    {{- $_ := set $all (print "all " $option) $option }}
  {{- else if and (not $own) (get $options $option) }}
    {{- $_ := set $all (print "all " $option) (print "options." $option) }}
  {{- end }}
{{- end }}
{{- $path := get $options "envoy-rules" | default "" | toString }}
{{- if or (not (has $path (list "" "/etc/envoy-rules"))) (and (get $given "envoy-rules") (not .envoy)) }}
  {{- $_ := set $all "the Envoy rules in your own volume" "options.envoy-rules" }}
{{- end }}
{{- range $value, $_ := include "stint.removal.domains" . | fromJson }}
  {{- $_ := set $all (printf "the Envoy rules in %s.yaml" (trimPrefix "envoyRules." $value)) $value }}
{{- end }}

{{- range $option, $pair := dict
  "aclfile" (list "the users" "users.existingSecret")
  "tls-cert" (list "TLS" "tls.existingSecret")
  "tls-ca" (list "mutual TLS" "tls.mutual")
  "http-token-file" (list "the HTTP token" "httpToken.enabled") }}
  {{- if get $options $option }}
    {{- $_ := set $all (first $pair) (ternary (print "options." $option) (last $pair) (hasKey $given $option)) }}
  {{- end }}
{{- end }}
{{- /* A users file may define the password. */}}
{{- if or $options.requirepass (get $options "requirepass-file") $options.aclfile }}
  {{- $_ := set $all "the password" "password" }}
{{- end }}

{{- /* The chart would put generated credentials in the place of these, and a gateway that it then rejects may fail open. */}}
{{- $external := ne (toString .secrets.secret) .name }}
{{- if and .secrets.secret $external }}
  {{- $_ := set $all "your Secret with the credentials" "existingSecret" }}
{{- end }}
{{- if .secrets.token }}
  {{- $_ := set $all "your Secret with the HTTP token" "httpToken.existingSecret" }}
{{- end }}
{{- $hasOwnFile := not (has (get $options "requirepass-file" | default "") (list "" "/etc/secret/password")) }}
{{- if or $options.requirepass $hasOwnFile }}
  {{- $_ := set $all "the password in your options" (ternary "options.requirepass-file" "options.requirepass" (empty $options.requirepass)) }}
{{- end }}

{{- if .networkPolicy }}
  {{- $_ := set $all "the NetworkPolicy" "networkPolicy.enabled" }}
  {{- if (.networkPolicy.ingress | default (list dict) | last).from }}
    {{- $_ := set $all "the NetworkPolicy's list of clients" "networkPolicy.from" }}
  {{- end }}
{{- end }}
{{- if .service.loadBalancerSourceRanges }}
  {{- $_ := set $all "the load balancer's source ranges" "service.loadBalancerSourceRanges" }}
{{- end }}
{{- if .backup }}
  {{- $_ := set $all "the scheduled backups" "backup.schedule" }}
{{- end }}
{{- toJson $all }}
{{- end }}

{{- /* "stint.removal.domains" has the domains of each file of envoyRules that is in use and not empty, as JSON, by value. It takes a revision. */}}
{{- define "stint.removal.domains" -}}
{{- $all := dict }}
{{- if eq (get .options "envoy-rules" | toString) "/etc/envoy-rules" }}
  {{- range $file, $text := .envoy }}
    {{- $domains := list }}
    {{- /* fromYaml reads only the first document. */}}
    {{- range regexSplit "(?m)^---" $text -1 }}
      {{- $document := fromYaml . }}
      {{- if values $document | compact }}
        {{- $domains = append $domains ($document.domain | default $file) }}
      {{- end }}
    {{- end }}
    {{- if $domains }}
      {{- $_ := set $all (print "envoyRules." (trimSuffix ".yaml" $file)) (sortAlpha $domains | uniq | join " ") }}
    {{- end }}
  {{- end }}
{{- end }}
{{- toJson $all }}
{{- end }}

{{- /*
"stint.removal.renamed" lists the values of the Envoy files that only have a new name, as JSON: their domain gains as
many files as it loses. It takes the installed revision, the new one, and the confirmed removals.
*/}}
{{- define "stint.removal.renamed" -}}
{{- $before := include "stint.removal.domains" (first .) | fromJson }}
{{- $after := include "stint.removal.domains" (index . 1) | fromJson }}
{{- $gains := dict }}
{{- range $value, $domain := $after }}
  {{- if not (hasKey $before $value) }}
    {{- $_ := set $gains $domain (add1 (get $gains $domain)) }}
  {{- end }}
{{- end }}
{{- $losses := dict }}
{{- range $value, $domain := $before }}
  {{- if not (or (hasKey $after $value) (has $value (last $))) }}
    {{- $_ := set $losses $domain (append (get $losses $domain | default list) $value) }}
  {{- end }}
{{- end }}
{{- $renamed := list }}
{{- range $domain, $values := $losses }}
  {{- if le (len $values) (get $gains $domain | int) }}
    {{- $renamed = concat $renamed $values }}
  {{- end }}
{{- end }}
{{- toJson $renamed }}
{{- end }}

{{- /* "stint.removal.options" is the options in effect, as JSON. It takes those of stint.yaml and a container's variables. */}}
{{- define "stint.removal.options" -}}
{{- $given := first . }}
{{- $options := dict "policies" "/etc/stint/policies.yaml" }}
{{- range $option, $value := $given }}
  {{- $_ := set $options $option $value }}
{{- end }}
{{- /* Of two variables with one name, the last counts. An empty one counts as unset. */}}
{{- range last . | default list | compact }}
  {{- if hasPrefix "STINT_" (toString .name) }}
    {{- $option := trimPrefix "STINT_" .name | lower | replace "_" "-" }}
    {{- $_ := set $options $option (or .value .valueFrom (get $given $option)) }}
  {{- end }}
{{- end }}
{{- toJson $options }}
{{- end }}

{{- /* "stint.removal.planned" describes the new revision. It takes the root and the settings. */}}
{{- define "stint.removal.planned" -}}
{{- $root := first . }}
{{- $revision := pick (last .) "given" "secrets" }}
{{- $variables := include "stint.shard.variables" (list (list $root 1) (last .)) | fromYamlArray }}
{{- $_ := set $revision "options" (include "stint.removal.options" (list $revision.given $variables) | fromJson) }}
{{- $_ := set $revision "name" (include "stint.name" $root) }}
{{- $_ := set $revision "files" (include "stint.files" . | fromYaml) }}
{{- $_ := set $revision "envoy" (include "stint.envoyFiles" $root | fromYaml) }}
{{- $_ := set $revision "service" ($root.Values.service | default dict) }}
{{- $_ := set $revision "backup" ($root.Values.backup).schedule }}
{{- if ($root.Values.networkPolicy).enabled }}
  {{- $_ := set $revision "networkPolicy" (dict "ingress" (list $root.Values.networkPolicy)) }}
{{- end }}
{{- toJson $revision }}
{{- end }}

{{- /* "stint.removal.installed" describes the installed revision. It takes the root and the new revision. */}}
{{- define "stint.removal.installed" -}}
{{- $root := first . }}
{{- $planned := last . }}
{{- $namespace := $root.Release.Namespace }}
{{- $name := $planned.name }}
{{- $revision := dict "name" $name "secrets" dict "service" dict }}
{{- $files := (lookup "v1" "ConfigMap" $namespace $name).data | default dict }}
{{- /* The first pod stands in for a StatefulSet that was deleted to change an immutable field. */}}
{{- $pod := lookup "apps/v1" "StatefulSet" $namespace $name | dig "spec" "template" dict }}
{{- if and $files (not $pod) }}
  {{- $pod = lookup "v1" "Pod" $namespace (print $name "-0") }}
{{- end }}

{{- $optionsFile := dig "metadata" "annotations" "stint/stint.yaml" "" $pod }}
{{- /* The guards cannot read such a revision's options, and its pods could not restart without that file. */}}
{{- if and (hasKey $files "stint.yaml") (not $optionsFile) }}
  {{- fail (printf "the ConfigMap %s was installed by a chart that is too old: first upgrade to the chart and image of 0.9" $name) }}
{{- end }}
{{- $given := fromYaml $optionsFile }}
{{- /* A mesh may have added containers to a pod. */}}
{{- $variables := list }}
{{- range dig "spec" "containers" list $pod }}
  {{- $variables = concat $variables (.env | default list) }}
{{- end }}
{{- $options := include "stint.removal.options" (list $given $variables) | fromJson }}
{{- if not $pod }}
  {{- /* The ConfigMaps keep removed rules for a while, so their files alone count only if there is no pod to ask. */}}
  {{- $_ := merge $options (dict "rules" "/etc/stint/rules.yaml" "envoy-rules" "/etc/envoy-rules") }}
{{- end }}
{{- range dig "spec" "volumes" list $pod }}
  {{- $_ := set $revision.secrets .name (.secret).secretName }}
{{- end }}
{{- $_ := merge $revision (dict "given" $given "options" $options "files" $files) }}

{{- if $files }}
  {{- $envoy := print $name "-envoy-rules" }}
  {{- if or (not $pod) (dig "spec" "volumes" list $pod | toJson | contains (quote $envoy)) }}
    {{- $_ := set $revision "envoy" (lookup "v1" "ConfigMap" $namespace $envoy).data }}
  {{- end }}
  {{- /* Without a load balancer, the ranges protect nothing. */}}
  {{- if eq (toString $planned.service.type) "LoadBalancer" }}
    {{- $_ := set $revision "service" (lookup "v1" "Service" $namespace $name | dig "spec" dict) }}
  {{- end }}
  {{- /* A parent chart may have objects of these kinds and names too. */}}
  {{- $policy := lookup "networking.k8s.io/v1" "NetworkPolicy" $namespace $name }}
  {{- if include "stint.live.owns" (list $root $policy) }}
    {{- $_ := set $revision "networkPolicy" $policy.spec }}
  {{- end }}
  {{- $cronJob := lookup "batch/v1" "CronJob" $namespace (print (trunc 45 $name) "-backup") }}
  {{- $_ := set $revision "backup" (include "stint.live.owns" (list $root $cronJob)) }}
{{- end }}
{{- toJson $revision }}
{{- end }}
