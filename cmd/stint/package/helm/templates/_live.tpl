{{- /* These look at what is installed. Tools that only render the chart find nothing. */}}

{{- /* "stint.live.refuse" fails on changes that would lose keys or leave pods crashing. It takes the root and the settings. */}}
{{- define "stint.live.refuse" -}}
{{- $root := first . }}
{{- $s := last . }}
{{- $name := include "stint.name" $root }}
{{- $surplus := include "stint.shard.name" (list $root (add1 $s.shards)) }}
{{- if lookup "apps/v1" "StatefulSet" $root.Release.Namespace $surplus }}
  {{- fail (printf "shards: %s is too few while the StatefulSet %s exists, whose keys would be lost. First run \"stint shards remove ID\" for it and any later one, then delete them and their volume claims" $s.shards $surplus) }}
{{- end }}
{{- with lookup "apps/v1" "StatefulSet" $root.Release.Namespace $name }}
  {{- $raft := toJson (first .spec.template.spec.containers).ports | contains "\"raft\"" }}
  {{- if and (not $raft) $s.own.members (gt (int $root.Values.replicas) 1) }}
    {{- fail "replicas: the running pod has no members file, so it would not join the new ones. First upgrade with --set replicas=1,options.durability=\"\", wait for the pod, and then raise replicas" }}
  {{- end }}
  {{- if and (include "stint.live.clustered" .) (not $s.ports.raft) (hasKey $s.given "durability") }}
    {{- fail "options.durability: the volume holds the state of a cluster, which one pod can only continue as a cluster of one. Add --set options.durability=\"\". For a single server, take a backup and restore it into a new data directory" }}
  {{- end }}
{{- else }}
  {{- /* An earlier installation may have had so many voters that the new pods are no quorum of them. */}}
  {{- $claim := printf "state-%s-%d" $name (sub (mul 2 (int $root.Values.replicas)) 1) }}
  {{- if lookup "v1" "PersistentVolumeClaim" $root.Release.Namespace $claim }}
    {{- fail (printf "replicas: %v may be too few for a quorum of the earlier installation, whose volume claim %s exists. Install with as many replicas as that had, and scale down afterwards. If it was scaled down already, delete the claims of the departed pods" $root.Values.replicas $claim) }}
  {{- end }}
{{- end }}
{{- end }}

{{- /*
"stint.live.ours" is not empty if the release has an object of this kind and name. A kept object must stay in
the manifest: Helm before 4.2 refuses to roll back to a revision that has it from one that does not.
*/}}
{{- define "stint.live.ours" -}}
{{ include "stint.live.owns" (list (first .) (lookup "v1" (index . 1) (first .).Release.Namespace (last .))) }}
{{- end }}

{{- /* "stint.live.owns" is not empty if this chart has made an object for this release. It takes the root and the object. */}}
{{- define "stint.live.owns" -}}
{{- $labels := dig "metadata" "labels" dict (last .) }}
{{- $inRelease := eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" (last .)) (first .).Release.Name }}
{{- $hasName := eq (get $labels "app.kubernetes.io/instance") (include "stint.name" (first .)) }}
{{- if and $inRelease $hasName (hasPrefix "stint" (get $labels "app.kubernetes.io/name")) }}true{{ end }}
{{- end }}

{{- /* "stint.live.clustered" is not empty if a StatefulSet has, or once had, several pods. */}}
{{- define "stint.live.clustered" -}}
{{- if or (gt (dig "spec" "replicas" 1 . | int) 1) (dig "metadata" "annotations" "stint/clustered" "" .) }}true{{ end }}
{{- end }}

{{- /*
"stint.live.data" is the data of a ConfigMap, as JSON, if pods of an earlier revision may still need a path
in it: they could restart during the rollout. It takes the root, the settings, the name and the path.
*/}}
{{- define "stint.live.data" -}}
{{- $root := first . }}
{{- $data := dict }}
{{- range $number := untilStep 1 (add1 (index . 1).shards | int) 1 }}
  {{- with lookup "apps/v1" "StatefulSet" $root.Release.Namespace (include "stint.shard.name" (list $root $number)) }}
    {{- if or (ne (dig "status" "currentRevision" "" .) (dig "status" "updateRevision" "" .)) (toJson .spec.template | contains (last $)) }}
      {{- $data = (lookup "v1" "ConfigMap" $root.Release.Namespace (index $ 2)).data | default dict }}
    {{- end }}
  {{- end }}
{{- end }}
{{- toJson $data }}
{{- end }}

{{- /*
"stint.certifiesShortNames" is not empty if the certificate for clients names the pods without their
namespace only. In DER, a name is its length and then its ASCII. It takes the root and the settings.
*/}}
{{- define "stint.certifiesShortNames" -}}
{{- $release := (first .).Release }}
{{- $fullname := include "stint.name" (first .) }}
{{- $s := last . }}
{{- if and $s.ports.redis.tls $s.secrets.tls }}
  {{- $pem := lookup "v1" "Secret" $release.Namespace (toString $s.secrets.tls) | dig "data" "tls.crt" "" | b64dec }}
  {{- $der := regexFind "BEGIN CERTIFICATE-----[^-]+" $pem | trimPrefix "BEGIN CERTIFICATE-----" | nospace | b64dec }}
  {{- $has := dict }}
  {{- range $kind, $suffix := dict "short" "" "qualified" (printf ".%s.svc" $release.Namespace) }}
    {{- range list "*" (print $fullname "-0") }}
      {{- $name := printf "%s.%s-nodes%s" . $fullname $suffix }}
      {{- if contains (printf "%c%s" (len $name) $name) $der }}
        {{- $_ := set $has $kind true }}
      {{- end }}
    {{- end }}
  {{- end }}
  {{- if and $has.short (not $has.qualified) }}true{{ end }}
{{- end }}
{{- end }}
