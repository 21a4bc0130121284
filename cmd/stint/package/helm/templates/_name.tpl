{{- /*
"stint.name" begins the name of every object. A dependency has the release's name by default too: a tool that
only renders the chart cannot see an installation, so another default would give that one empty volumes.
*/}}
{{- define "stint.name" -}}
{{ .Values.fullnameOverride | default .Release.Name }}
{{- end }}

{{- /* "stint.name.dependency" is this chart's place below its parents, such as "limits" or "api/stint". It is empty without a parent. */}}
{{- define "stint.name.dependency" -}}
{{ .Template.BasePath | trimSuffix "/templates" | splitList "/charts/" | rest | join "/" }}
{{- end }}

{{- /* "stint.name.valuePrefix" begins this chart's values in a flag, such as "limits.". It is empty without a parent. */}}
{{- define "stint.name.valuePrefix" -}}
{{ with include "stint.name.dependency" . }}{{ replace "/" "." . }}.{{ end }}
{{- end }}

{{- /* "stint.name.check" fails if the objects cannot or should not exist under this name. It takes the root and the settings. */}}
{{- define "stint.name.check" -}}
{{- $root := first . }}
{{- $name := include "stint.name" $root }}
{{- /* Helm ignores a dependency's condition unless it is a boolean. */}}
{{- if and (kindIs "string" $root.Values.enabled) $root.Values.enabled (not (include "stint.switch" (list "enabled" $root.Values.enabled))) }}
  {{- fail (printf "enabled: %q is text, so Helm would install this chart: give the boolean false" $root.Values.enabled) }}
{{- end }}
{{- /* The names of Jobs keep 45 characters. Two longer names could become one there. */}}
{{- if and (ne $name $root.Release.Name) (not (regexMatch "^[a-z]([-a-z0-9]{0,43}[a-z0-9])?$" $name)) }}
  {{- fail (printf "fullnameOverride: %q cannot name the objects: want at most 45 lowercase letters, digits and hyphens, beginning with a letter and not ending with a hyphen" $name) }}
{{- end }}
{{- /* Kubernetes accepts such a StatefulSet, but not the label of its pods: the name and a hash of up to 11 characters, within 63. */}}
{{- $longest := include "stint.shard.name" (list $root (int (last .).shards)) }}
{{- if and (gt (len $longest) 52) (not (lookup "apps/v1" "StatefulSet" $root.Release.Namespace $longest)) }}
  {{- fail (printf "the StatefulSet %s would get no pods, because its name is longer than 52 characters: install with a shorter fullnameOverride" $longest) }}
{{- end }}
{{- /* .Release is the only map that all charts of a release share. */}}
{{- $key := print "stint/" $name }}
{{- $here := include "stint.name.dependency" $root }}
{{- if and (hasKey $root.Release $key) (ne (get $root.Release $key) $here) }}
  {{- fail (printf "fullnameOverride: the dependencies %s and %s would both name their objects %q: set it for the one that is not installed yet" $here (get $root.Release $key) $name) }}
{{- end }}
{{- $_ := set $root.Release $key $here }}
{{- end }}

{{- /*
"stint.name.refuseChange" fails if the installed StatefulSets have another name, and so other volumes, or another selector.
Kubernetes rejects a new selector only after Helm has changed the Services. It takes the root and the settings.
*/}}
{{- define "stint.name.refuseChange" -}}
{{- $root := first . }}
{{- $name := include "stint.name" $root }}
{{- $here := include "stint.name.dependency" $root }}
{{- $siblings := list }}
{{- range (lookup "apps/v1" "StatefulSet" $root.Release.Namespace "").items }}
  {{- $annotations := .metadata.annotations | default dict }}
  {{- /* Labels do not identify it, because a StatefulSet with other labels must be rejected too. */}}
  {{- $isStint := and (hasSuffix "-nodes" (.spec.serviceName | default "")) (toJson .spec.template.spec.containers | contains "\"mountPath\":\"/var/lib/stint\"") }}
  {{- $dependency := get $annotations "stint/dependency" }}
  {{- $isSibling := and $here $dependency (ne $here $dependency) }}
  {{- $inRelease := eq (get $annotations "meta.helm.sh/release-name") $root.Release.Name }}
  {{- $installed := trimSuffix "-nodes" (.spec.serviceName | default "") }}
  {{- if and $isStint $inRelease $isSibling }}
    {{- /* The other shards outlive an uninstall. */}}
    {{- if eq .metadata.name $installed }}
      {{- $siblings = append $siblings (printf "%q (the dependency %s)" $installed $dependency) }}
    {{- end }}
  {{- else if and $isStint $inRelease }}
    {{- if ne $installed $name }}
      {{- $advice := ternary ". If that is another alias's, first upgrade without this one" "" (and (ne $here "") (eq $dependency "")) }}
      {{- fail (printf "fullnameOverride: stint is installed as %q, and as %q it would start with empty volumes and a new password. Set fullnameOverride to %q. To rename it, take a backup, delete the StatefulSet %s, and restore under the new name%s" $installed $name $installed .metadata.name $advice) }}
    {{- end }}
    {{- $selector := .spec.selector.matchLabels | default dict }}
    {{- if ne (omit $selector "app.kubernetes.io/component" | toJson) (include "stint.labels" $root | fromYaml | toJson) }}
      {{- fail (printf "the StatefulSet %s has the selector %s of a chart that is too old: first upgrade to the chart and image of 0.9" .metadata.name (toJson $selector)) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- if $siblings }}
  {{- include "stint.name.refuseNew" (list $root $siblings) }}
{{- end }}
{{- end }}

{{- /*
"stint.name.refuseNew" fails if this name is new and not confirmed. A chart cannot see its parent's other dependencies,
so a changed alias looks like an added one. It takes the root and descriptions of the release's other stints.
*/}}
{{- define "stint.name.refuseNew" -}}
{{- $root := first . }}
{{- $name := include "stint.name" $root }}
{{- $prefix := include "stint.name.valuePrefix" $root }}
{{- $hasSet := lookup "apps/v1" "StatefulSet" $root.Release.Namespace $name }}
{{- /* The ConfigMap stands in for a StatefulSet that was deleted to change an immutable field. */}}
{{- $hasMap := include "stint.live.owns" (list $root (lookup "v1" "ConfigMap" $root.Release.Namespace $name)) }}
{{- /* The confirmation has the name, so one that stays in a values file lets no other name pass. */}}
{{- if not (or $hasSet $hasMap (eq (toString $root.Values.confirmNew) $name)) }}
  {{- fail (printf "stint is installed as %s, and as %q it would start with empty volumes and a new password.\nIf you have changed an alias, keep the installed name: set %sfullnameOverride to it.\nIf you are adding another stint, add --set %sconfirmNew=%s" (join " and " (last .)) $name $prefix $prefix $name) }}
{{- end }}
{{- end }}
