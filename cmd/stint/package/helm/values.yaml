# The image that you have built and pushed, such as registry.example.com/stint:1.
# It must be of the same version as this chart.
image: ""
imagePullPolicy: ""
imagePullSecrets: []

# 1, or a cluster of 3 or 5 pods that survives the loss of 1 or 2. A change restarts no pod.
replicas: 3

# Clusters of that many pods, each with a share of the keys. A new one decides nothing until you
# add it with the commands that Helm prints, so raise this without --wait. To lower it, see docs/operate/kubernetes.md.
shards: 1

# Serve Redis Cluster clients at port 6392. It has TLS if the port "redis" has.
clusterPort: false

# Any option of docs/reference/options.md. It overrides the chart and the image, which set
# addresses, files, "watch: true" and "shutdown-delay: 5s". A change restarts the pods.
options: {}

# max-memory follows the memory limit, which is twice max-memory plus 256Mi: 384MiB at 1Gi.
# Without a limit it is 384MiB. Kubernetes requests as much memory as the limit, unless you name less.
resources:
  requests: {cpu: 500m}
  limits: {memory: 1Gi}

# Disk of each pod. Without a class, the cluster's default is used.
storage: 4Gi
storageClass: ""

# Give policies, rules and envoyRules as text, with --set-file or as a block after "|". As YAML
# values, Helm rewrites what is not in quotes: 1.10 to 1.1, 007 to 7, yes and on to true.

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
# http-token, ca.crt, tls.crt and tls.key.
existingSecret: ""

# The token that HTTP and gRPC checks must send.
httpToken:
  # false lets in whoever reaches the ports: for mutual TLS, or a mesh that authorizes callers.
  enabled: true
  # A Secret of its own, which a gateway may read without learning the password.
  existingSecret: ""
  key: http-token

# A Secret with an ACL file, as in docs/reference/users.md. The password remains that of the user
# "default". If the file defines that user, also set options.requirepass-file to "".
users:
  existingSecret: ""
  key: users.acl

# TLS for clients. Nodes always use mutual TLS with each other.
tls:
  # A Secret with tls.crt and tls.key, as cert-manager makes it. Mutual TLS and the
  # ServiceMonitor need its ca.crt too.
  existingSecret: ""
  # Clients must present a certificate that ca.crt has signed. Probes need none.
  mutual: false
  ports: [redis, http, grpc, admin]

# Let the Prometheus Operator collect metrics.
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
  storage: 8Gi
  storageClass: ""
  existingClaim: ""

# A new cluster waits for a backup instead of starting empty. An existing cluster is left as it is.
restore:
  enabled: false
  # A Job sends the backup from this claim. Without one, Helm prints how to send a local file.
  existingClaim: ""
  # The file in that claim. Empty: the newest backup.
  file: ""

# As in a pod's spec. The chart's Jobs get these too, but of affinity only nodeAffinity.
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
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
