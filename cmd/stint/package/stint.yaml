# Options of the stint server, read by stint.service from /etc/stint/stint.yaml.
#
# A line "#name: value" shows an option with its default or an example. Remove
# the # to set it, then run "systemctl restart stint". "stint help serve" explains
# every option. If there is an error, stint does not start, and names the line.

# Where to listen: host:port, tls:host:port for TLS, or unix:/path. Set a
# password before you let other machines in: docs/operate/security.md.
addr:
  - 127.0.0.1:6390

# A port for Redis Cluster clients, and the address that they are told.
#cluster-addr: 127.0.0.1:6392
#cluster-advertise: 10.0.0.1:6392

# If you raise this, raise LimitNOFILE= of the unit too: it must be 32 higher,
# and one more for each address.
#max-clients: 10000

#event-loops: auto

# Close connections that have sent nothing for this long; 0 is never.
#idle-timeout: 0

# After SIGTERM, fail health checks but keep serving for this long. Add it to
# TimeoutStopSec= of the unit.
#shutdown-delay: 0

# Longest argument of a command, and longest reply.
#max-argument: 4MiB
#max-output: 64MiB

# The first line of this file is the password. Only the user stint may read it
# (mode 0400, owner stint). If it must belong to root, use password.conf.
#requirepass-file: /etc/stint/password

# Users and their permissions: docs/reference/users.md. Mode 0400, owner stint.
#aclfile: /etc/stint/users.acl

# Clients from other machines need a password, or a token for HTTP and gRPC.
#protected-mode: yes

# For addresses that begin with tls: the certificate and its key (mode 0400,
# owner stint). With tls-ca, clients must show certificates too. To use new
# files, run "systemctl reload stint".
#tls-cert: /etc/stint/tls.crt
#tls-key: /etc/stint/tls.key
#tls-ca: /etc/stint/clients.crt

# The data directory. systemd creates it.
dir: /var/lib/stint

# What a crash loses. strict: nothing, because each reply follows an fsync.
# interval: the last interval if the host crashes or the journal is off.
# none: everything.
#durability: interval
#interval: 1s
#journal: on

# Most memory for keys; 0 is no limit. docs/operate/deploy.md says how much a key
# needs. Give the unit a MemoryMax= of twice this plus 256 MiB. Without this
# line, the server derives it from that cap by the same rule.
#max-memory: 0

# A cluster: docs/operate/clusters.md. Every node has the same join list.
#node-id: n1
#raft-addr: 10.0.0.1:7390
#raft-advertise: 10.0.0.1:7390
#join: [10.0.0.1:7390, 10.0.0.2:7390, 10.0.0.3:7390]
#bootstrap-expect: 0
#members: /etc/stint/members
#await-restore: false
#client-advertise: 10.0.0.1:6390
#await-shard: false
#sentinel-name: mymaster
#raft-tls-cert: /etc/stint/raft.crt
#raft-tls-key: /etc/stint/raft.key
#raft-tls-ca: /etc/stint/raft-ca.crt
#raft-insecure: false

# The time within which a silent leader is replaced, and how long a command
# waits for a leader.
#election-timeout: 1s
#decision-timeout: 500ms

# The leader answers plain denials without a quorum: see docs/operate/clusters.md.
#stale-denials: false

# Converts the Raft log at startup: wal or bolt. New data directories use wal.
#raft-log: wal

# Runs as a sidecar of these nodes, without state: see docs/guides/hot-keys.md. Set dir to "".
#upstream: [10.0.0.1:6390, 10.0.0.2:6390, 10.0.0.3:6390]
#upstream-user: sidecar
#upstream-password-file: /etc/stint/upstream-password
#upstream-tls-ca: /etc/stint/upstream-ca.crt
#upstream-tls-cert: /etc/stint/sidecar.crt
#upstream-tls-key: /etc/stint/sidecar.key
#sidecars: 1

# The failure mode, when no decision can be made: error, open, closed or local.
#fail: error

# Policies: docs/reference/policies.md. After a change, run "systemctl reload stint".
#policies: /etc/stint/policies.yaml

# Reload policies, rules, users, secrets and certificates when their files
# change, without "systemctl reload stint".
#watch: false

# The HTTP API and Envoy: docs/reference/http.md and docs/reference/envoy.md. If other
# machines can reach the address, set a token. After a change of these files,
# run "systemctl reload stint".
#http-addr: 127.0.0.1:6380
#grpc-addr: 127.0.0.1:6382
#http-token-file: /etc/stint/http-token
#http-previous-token-file: /etc/stint/http-previous-token
#http-headers: ratelimit
#rules: /etc/stint/rules.yaml
#trusted-proxies: [10.0.0.0/8]
#forwarded-header: x-forwarded
#envoy-rules: /etc/stint/envoy-rules.yaml

# Use json if a program collects the log.
#log-format: text
#log-level: info

# How slow a command must be for SLOWLOG and LATENCY to list it.
#slowlog-slower-than: 10ms
#slowlog-max-len: 128
#latency-threshold: 100ms

# The admin UI at http://127.0.0.1:6381/, and /metrics, /healthz and /readyz.
#admin-addr: 127.0.0.1:6381

# Profiles for go tool pprof, on a loopback address only.
#pprof-addr: 127.0.0.1:6060
