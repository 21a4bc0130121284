# docs/operate/kubernetes.md shows how to install, back up and restore. Helm rejects values that are not
# listed here. "helm upgrade --reuse-values" cannot remove a value, so prefer a values file.
#
# Before each change, the Job NAME-check runs "stint check" on the new options and files. If it fails,
# its log stays for an hour. After a failed rollback, Helm reports "another operation is in progress" until
# you roll back to a good revision. Nothing checks a Secret when you edit it.

# The image that you have built and pushed, such as registry.example.com/stint:0.11.0.
# It must be of the same version as this chart.
image: ""
imagePullPolicy: ""
imagePullSecrets: []

# NAME, which begins the name of every object and is its label app.kubernetes.io/instance: at most 45
# characters. Empty: the release's name. Set it before you install under a parent chart, whose objects may have
# that name too. NAME cannot change afterwards, even with a new alias, because the volumes are named after it.
fullnameOverride: ""

# NAME, for the upgrade that adds this stint beside another one under the same parent.
# Without it that upgrade fails, because a changed alias looks the same and would leave its volumes behind.
confirmNew: ""

# An upgrade fails if it would remove all policies, all rules, a file of envoyRules, a credential, TLS, a network
# restriction or the backups, because that is what a forgotten flag looks like. To remove one on purpose, list the
# value that the error names, such as [rules, tls.mutual]. Take it off the list when you set that value again.
# Without rules, or without any envoyRules, the last ones stay in force until "stint apply --remove".
confirmRemoval: []

# 1, or a cluster of 3 or 5 pods that survives the loss of 1 or 2. A change restarts no pod,
# and keeps all counters. The volume claims of departed pods stay until you delete them.
# - A single pod that grows closes its connections once, and founds the cluster with its state.
# - A cluster that shrinks to one pod stays a cluster, in which every decision waits for the disk.
#   Do not set options.durability from then on, or roll back to a revision that has it.
# - A single pod with options.durability cannot grow. First upgrade with options.durability="".
# - With options.join or options.bootstrap-expect, you manage the members yourself.
replicas: 3

# Clusters of that many pods, each with a share of the keys. A new one decides nothing until you
# add it with the commands that Helm prints, so raise this without --wait. To lower it, see docs/operate/kubernetes.md.
# - Several shards need 3 or 5 replicas. Going from one to two restarts the first shard's pods, one by one.
# - The StatefulSets are NAME, NAME-shard2 and so on. Once a shard has been removed, the IDs of
#   "stint shards list" can differ from the numbers in those names.
# - A rollback, an uninstall and Argo CD's pruning leave the shards after the first running.
shards: 1

# Serve Redis Cluster clients at port 6392. It has TLS if the port "redis" has.
clusterPort: false

# Any option of docs/reference/options.md. It overrides the chart and the image, which set
# addresses, files, "watch: true" and "shutdown-delay: 5s". A change restarts the pods.
# - Options are stored in an annotation of each pod, so keep passwords out of them.
# - Raise shutdown-delay for load balancers that are slow to drop a pod. The grace period is that plus 15 s.
# - An address for a port in tls.ports needs the prefix "tls:", unless it is loopback or a Unix socket.
options: {}

# max-memory follows the memory limit, which is twice max-memory plus 256Mi: 384MiB at 1Gi.
# Without a limit it is 384MiB. Kubernetes requests as much memory as the limit, unless you name less.
# If you set options.max-memory yourself, it must be below the limit.
resources:
  requests: {cpu: 500m}
  limits: {memory: 1Gi}

# Disk of each pod. Without a class, the cluster's default is used.
storage: 4Gi
storageClass: ""

# Give policies, rules and envoyRules as text, with --set-file or as a block after "|". As YAML
# values, Helm rewrites what is not in quotes: 1.10 to 1.1, 007 to 7, yes and on to true.
# A change takes effect on all pods at once, when the kubelets have given most of them the new file.
# Adding the first rule or removing the last one restarts the pods.

# Limits that POLICY SET cannot change, as in docs/reference/policies.md: the text of a whole file,
# --set-file policies=policies.yaml, which begins with "policies:", or YAML without that line. Example:
#   api:
#     token-bucket: {capacity: 20, rate: 100/m}
policies: {}

# Rules for nginx, Caddy, HAProxy and Traefik, as in docs/reference/rules.md: the text of a whole file,
# --set-file rules=limits.yaml, or YAML. Example:
#   - {name: address, key: ip, limit: token-bucket 200 1000/m}
rules: []

# Files of envoyproxy/ratelimit for Envoy and Istio, by name, as YAML or as text:
# --set-file envoyRules.api=envoy-limits.yaml. Example:
#   api:
#     domain: api
#     descriptors:
#     - {key: remote_address, rate_limit: {unit: minute, requests_per_unit: 1000}}
envoyRules: {}

# By default, Helm makes a Secret with a random password, an HTTP token and certificates for
# the nodes, and keeps it, even at uninstall. Tools that only render the chart, such as Argo CD,
# would make new ones each time: create the Secret yourself for them, with the keys password,
# http-token, ca.crt, tls.crt and tls.key. The certificate is for the Raft port. It needs the name
# *.NAME-nodes, and the usages "server auth" and "client auth".
existingSecret: ""

# The token that HTTP and gRPC checks must send.
httpToken:
  # false lets in whoever reaches the ports: for mutual TLS, or a mesh that authorizes callers.
  # Without mutual TLS it turns protected mode off. The password is still required.
  enabled: true
  # A Secret of its own, which a gateway may read without learning the password. Edits of it reload.
  existingSecret: ""
  key: http-token

# A Secret with an ACL file, as in docs/reference/users.md. The password remains that of the user
# "default". If the file defines that user, also set options.requirepass-file to "". Then
# "kubectl exec" needs the password from you, there is no "helm test", and the chart rejects
# backup.schedule and restore.existingClaim, because its Jobs cannot log in.
users:
  existingSecret: ""
  key: users.acl

# TLS for clients. Nodes always use mutual TLS with each other.
# "kubectl exec" uses a plain port on the pod's loopback address, 6389, with the password.
# In a service mesh, leave TLS to the mesh, because the port "grpc" is declared as plain gRPC.
# The chart's Jobs have no sidecar, so the mesh must let them reach the ports 6390 and 7390.
tls:
  # A Secret with tls.crt and tls.key, as cert-manager makes it. Mutual TLS and the
  # ServiceMonitor need its ca.crt too. The certificate needs the name NAME.NAMESPACE.svc, and any
  # other that clients use. Sentinel and Redis Cluster clients need *.NAME-nodes.NAMESPACE.svc.
  # With only *.NAME-nodes, Sentinel clients work in this namespace alone.
  existingSecret: ""
  # Clients must present a certificate that ca.crt has signed. Probes need none.
  # Every such certificate gets in, so use a CA for stint alone. Browsers need one too, unless "ports"
  # omits admin. The ServiceMonitor and the Jobs present stint's own, which then needs "client auth".
  mutual: false
  ports: [redis, http, grpc, admin]

# Let the Prometheus Operator collect metrics. Install docs/alerts.yaml too.
serviceMonitor: false
# Labels by which your Prometheus selects ServiceMonitors.
serviceMonitorLabels: {}

# The Service for clients. It never has the admin port or the Raft port.
service:
  type: ClusterIP
  annotations: {}
  loadBalancerSourceRanges: []

# Only the pods and Jobs of this release may reach the Raft port.
networkPolicy:
  enabled: false
  # Who may reach the other ports, as in an ingress rule. Include Prometheus. Empty: everybody.
  from: []

# A CronJob that writes verified backups to a volume.
backup:
  # Such as "0 3 * * *". Empty: off.
  schedule: ""
  # How many of the newest backups remain.
  keep: 7
  # The chart makes a claim, and keeps it at uninstall, unless you name your own.
  # It must hold one backup more than "keep".
  storage: 8Gi
  storageClass: ""
  existingClaim: ""

# A new cluster waits for a backup instead of starting empty. An existing cluster is left as it is.
restore:
  enabled: false
  # A Job sends the backup from this claim. Without one, Helm prints how to send a local file.
  # The claim must be in this namespace. Empty this value before you delete the claim.
  existingClaim: ""
  # The file in that claim. Empty: the newest backup.
  file: ""

# As in a pod's spec. The chart's Jobs get these too, but of affinity only nodeAffinity.
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
runtimeClassName: ""
# A field that you set to "" is left out. Helm 4 ignores null in a parent chart's values.yaml. OpenShift assigns
# the three IDs itself, so leave them out there. Elsewhere the pods need an fsGroup to read their Secrets.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  seccompProfile: {type: RuntimeDefault}
# That of each container.
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
# An existing account. stint needs no rights, so its token is not mounted.
serviceAccountName: ""
# For files that options name. Set options in "options", not by variables.
extraVolumes: []
extraVolumeMounts: []
extraEnv: []

# These are for the servers' pods alone.
podLabels: {}
podAnnotations: {}
# By default, the pods of a shard prefer different machines. A constraint without a
# labelSelector gets that of the shard.
topologySpreadConstraints: []

# These are for the pods of the chart's Jobs alone.
jobs:
  podLabels: {}
  podAnnotations: {}
  # Without requests: 10m of CPU and 32Mi. Without limits: those of the servers.
  resources: {}

# Leave this alone. It is missing if --reuse-values has replaced this file with that of a chart before 0.5.0.
hasDefaults: true
