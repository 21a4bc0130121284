package embedded

import (
	"log/slog"
	"time"

	"github.com/stint-dev/stint/engine"
)

// Config holds the options of a server. The zero Config is valid: it keeps the state in memory and opens no port.
//
// Each field with a "name" tag is a flag of the stint command. The command's help and docs/reference/options.md are
// generated from the struct tags. A zero or nil field gets the value of its "default" tag. The "cmd" tag is a
// default that only the stint command applies. Sizes are in bytes.
type Config struct {
	// Network. Without Addrs there is no Redis port.
	Addrs       []string      `name:"addr" cmd:"127.0.0.1:6390" help:"Address to listen on: host:port, tls:host:port or unix:/path. Repeat it for several." placeholder:"ADDR" group:"Network"`
	MaxClients  int           `name:"max-clients" default:"10000" help:"Maximum number of connections." placeholder:"N" group:"Network"`
	IdleTimeout time.Duration `name:"idle-timeout" default:"0" help:"Close connections that are idle for this long. 0: never." placeholder:"DURATION" group:"Network"`
	MaxArgument int           `name:"max-argument" default:"4MiB" help:"Maximum size of a command's argument. A client that sends a larger one is disconnected." placeholder:"SIZE" group:"Network"`
	MaxOutput   int           `name:"max-output" default:"64MiB" help:"Maximum size of a reply. A client that requests a larger one is disconnected." placeholder:"SIZE" group:"Network"`

	// Redis Cluster clients get a separate port, because some other clients behave differently when a port supports
	// the Cluster protocol.
	ClusterAddr      string `name:"cluster-addr" help:"Serve Redis Cluster clients at this host:port or tls:host:port. Default: off." placeholder:"ADDR" group:"Network"`
	ClusterAdvertise string `name:"cluster-advertise" help:"The host:port at which those clients reach this node. Default: --cluster-addr, with the host of --raft-advertise in place of 0.0.0.0 or [::]." placeholder:"ADDR" group:"Network"`

	// ShutdownDelay is added to the time that Shutdown takes.
	ShutdownDelay time.Duration `name:"shutdown-delay" default:"0" help:"After SIGTERM, fail /readyz and gRPC health checks but keep serving for this long, up to 5m, so that load balancers drop the node first." placeholder:"DURATION" group:"Network"`

	// Security. Unprotected turns protected mode off.
	Password     string `name:"requirepass" help:"Password for clients. Prefer --requirepass-file, because every user of the machine can read the arguments of a process." placeholder:"PASSWORD" group:"Security"`
	PasswordFile string `name:"requirepass-file" help:"File whose first line is the password." placeholder:"FILE" group:"Security"`
	ACLFile      string `name:"aclfile" help:"File of users and their permissions, in the ACL syntax of Redis. Give every node the same file." placeholder:"FILE" group:"Security"`
	Unprotected  bool   `name:"protected-mode" negated:"" cmd:"yes" help:"yes: clients from other machines need a password, or a token for HTTP and gRPC, unless they present a certificate that --tls-ca accepts. no: they need only the credentials that you have set." placeholder:"yes|no" group:"Security"`
	TLSCert      string `name:"tls-cert" help:"PEM file of the certificate chain for tls: addresses." placeholder:"FILE" group:"Security"`
	TLSKey       string `name:"tls-key" help:"PEM file of the private key of --tls-cert." placeholder:"FILE" group:"Security"`
	TLSCA        string `name:"tls-ca" help:"PEM file of CAs for mutual TLS: clients must present a certificate that one of them has signed." placeholder:"FILE" group:"Security"`

	// State. Dir is required, except with DurabilityNone and on a sidecar.
	Dir        string        `name:"dir" cmd:"./stint-data" help:"Data directory, created if necessary." placeholder:"DIR" group:"State"`
	Durability Durability    `name:"durability" help:"What a host crash loses. strict: nothing, because each reply follows an fsync. interval: about the last --interval, but no billed usage and no audited change. none: everything, as does a restart. Default: interval, or strict with --raft-addr." placeholder:"none|interval|strict" group:"State"`
	Interval   time.Duration `name:"interval" default:"1s" help:"How often changes are flushed to disk, 10ms to 1h." placeholder:"DURATION" group:"State"`
	Journal    string        `name:"journal" default:"on" help:"With --durability interval, append each change to a journal, so that a process crash loses nothing. off: any crash loses the last --interval, including billed usage, but a hung disk stalls only connections that send audited changes." placeholder:"on|off" group:"State"`
	MaxMemory  int64         `name:"max-memory" default:"0" help:"Memory limit for keys, at least 1MiB. Beyond it, new keys get the error OOM or their failure mode. 0: no limit. Under a memory cap (cgroup or ulimit), the stint command derives the default from the cap. See docs/reference/resource-limits.md." placeholder:"SIZE" group:"State"`

	PoliciesFile string `name:"policies" help:"YAML file of policies, which POLICY SET cannot change. A cluster adopts it once most voters have it." placeholder:"FILE" group:"Policies"`
	Watch        bool   `name:"watch" help:"Reload policies, rules, users, secrets and certificates within 3 s of a change to their files. SIGHUP always reloads them." group:"Policies"`

	// HTTP. These options also apply to Server.Handler, except for HTTPAddr and GRPCAddr.
	HTTPAddr              string   `name:"http-addr" help:"Serve rate limit checks over HTTP at this host:port or tls:host:port. Clients from other machines need --http-token-file, mutual TLS or --protected-mode no. At most 4096 connections. Default: off." placeholder:"ADDR" group:"HTTP"`
	GRPCAddr              string   `name:"grpc-addr" help:"Serve Envoy's rate limit service, gRPC health checks and reflection at this host:port or tls:host:port. It is protected like --http-addr. Default: off." placeholder:"ADDR" group:"HTTP"`
	HTTPTokenFile         string   `name:"http-token-file" help:"File whose first line HTTP requests must send in the header X-Stint-Token." placeholder:"FILE" group:"HTTP"`
	HTTPPreviousTokenFile string   `name:"http-previous-token-file" help:"File with a second token that is accepted too, to rotate --http-token-file without a gap. Both files reload together." placeholder:"FILE" group:"HTTP"`
	HTTPHeaders           []string `name:"http-headers" default:"ratelimit" help:"Rate limit response headers, also those of CHECK: ratelimit (the IETF draft), ratelimit-draft-6 (also named ratelimit-draft-7), x-ratelimit, x-ratelimit-epoch, retry-after-ms; or none." placeholder:"NAME,…" group:"HTTP"`
	EnvoyRulesPath        string   `name:"envoy-rules" help:"YAML file of envoyproxy/ratelimit, or a directory of them, for Envoy's rate limit service." placeholder:"FILE|DIR" group:"HTTP"`
	RulesFile             string   `name:"rules" help:"YAML file that maps the requests of gateways to limits. A cluster adopts it once most voters have it." placeholder:"FILE" group:"HTTP"`
	TrustedProxies        []string `name:"trusted-proxies" help:"Addresses or networks of proxies in front of the gateway, whose X-Forwarded-For or Forwarded entries are trusted." placeholder:"ADDR,…" group:"HTTP"`
	ForwardedHeader       string   `name:"forwarded-header" default:"x-forwarded" help:"Where the gateway passes its caller's address and host: x-forwarded (X-Forwarded-For and X-Forwarded-Host) or forwarded (RFC 7239). The other is ignored, because callers can forge it." placeholder:"x-forwarded|forwarded" group:"HTTP"`

	// Replication. Raft needs Dir.
	Raft            Raft
	Fail            FailMode      `name:"fail" default:"error" help:"What a check gets when no decision can be made: error (CLUSTERDOWN), open (allow), closed (deny), or local (this node decides alone, with its share of the limit)." placeholder:"error|open|closed|local" group:"Cluster"`
	DecisionTimeout time.Duration `name:"decision-timeout" default:"500ms" help:"How long a command waits for a leader or a quorum, or with --durability interval for a sync of the journal, 10ms to 1m. A sidecar waits this long for a silent upstream." placeholder:"DURATION" group:"Cluster"`
	SentinelName    string        `name:"sentinel-name" default:"mymaster" help:"Master name under which Redis Sentinel clients find the leader. Must be the same on all nodes." placeholder:"NAME" group:"Cluster"`

	// Upstream cannot be combined with Dir, PoliciesFile or Raft. Fail and DecisionTimeout also apply to a sidecar.
	Upstream Upstream

	// Monitoring. The pointer fields distinguish an explicit 0 from nil, which selects the default.
	SlowlogSlowerThan *time.Duration `name:"slowlog-slower-than" default:"10ms" help:"SLOWLOG lists commands that took at least this long. 0: every command." placeholder:"DURATION" group:"Monitoring"`
	SlowlogMaxLen     *int           `name:"slowlog-max-len" default:"128" help:"How many commands SLOWLOG keeps. 0: none." placeholder:"N" group:"Monitoring"`
	LatencyThreshold  *time.Duration `name:"latency-threshold" default:"100ms" help:"LATENCY lists commands, flushes and pauses that took at least this long. 0: none." placeholder:"DURATION" group:"Monitoring"`
	AdminAddr         string         `name:"admin-addr" help:"Serve the admin UI, /metrics, /healthz and /readyz over HTTP at this host:port or tls:host:port. Keys, rules and policies need the password, and the rest is public. If no password is set, only a browser on this machine sees keys. Default: off." placeholder:"ADDR" group:"Monitoring"`
	PprofAddr         string         `name:"pprof-addr" help:"Serve profiles for go tool pprof at this host:port. Loopback addresses only, because there is no password. Default: off." placeholder:"ADDR" group:"Monitoring"`

	// Testing.
	EnableDebugCommand bool   `name:"enable-debug-command" help:"Allow DEBUG, which can stop the clock and delete everything. For tests only." group:"Testing"`
	DebugClock         *int64 `name:"debug-clock" help:"Start with the clock stopped at this unix time in nanoseconds. For tests only." placeholder:"NS" group:"Testing"`

	// Now replaces time.Now as the clock of decisions. If its wall time can jump, its results must carry a
	// monotonic reading, like those of time.Now. Timeouts and the tracking of outages do not use it.
	Now func() time.Time

	// Network opens every TCP port and connection of the server. If it is nil, package net is used.
	Network Network

	// Logger receives the server's log. Audit lines are passed to it regardless of its level. If it is nil,
	// warnings and errors go to slog.Default. Its handler is called from a goroutine of the server and may block:
	// lines are queued, and dropped when the queue is full.
	Logger *slog.Logger

	// Standalone is set by the stint command. Applications that embed the server leave it nil.
	Standalone *Standalone
}

// Raft makes the server a node of a cluster. NodeID and Addr are required.
type Raft struct {
	NodeID          string        `name:"node-id" help:"Name of this node in its cluster: 1 to 64 letters, digits, - or _. It cannot change while the node keeps its data directory." placeholder:"NAME" group:"Cluster"`
	Addr            string        `name:"raft-addr" help:"Address for the other nodes: host:port. It makes this server a node of a cluster." placeholder:"ADDR" group:"Cluster"`
	Advertise       string        `name:"raft-advertise" help:"Address at which the other nodes reach --raft-addr. Needed if that is 0.0.0.0 or [::]. Default: --raft-addr." placeholder:"ADDR" group:"Cluster"`
	Join            []string      `name:"join" help:"Raft addresses of the nodes. Give every node the same list. A member uses it only to find nodes that have moved." placeholder:"ADDR,…" group:"Cluster"`
	BootstrapExpect int           `name:"bootstrap-expect" default:"0" help:"Bootstrap a new cluster when this many nodes are up: as many as --join lists. Ignored once there is a cluster. 0: only join an existing one." placeholder:"N" group:"Cluster"`
	MembersFile     string        `name:"members" help:"File with the Raft addresses of all nodes, one a line, in place of --join and --bootstrap-expect. It is reloaded when it changes. Listed nodes join, and the leader removes a node that most voters' files omit." placeholder:"FILE" group:"Cluster"`
	AwaitShard      bool          `name:"await-shard" help:"Serve no clients until stint shards add has added this cluster, so that an empty shard never acts as a separate limiter." group:"Cluster"`
	AwaitRestore    bool          `name:"await-restore" help:"Serve no clients until stint restore --to has sent a backup for the new cluster. Ignored once there is a cluster." group:"Cluster"`
	ClientAdvertise []string      `name:"client-advertise" help:"Addresses of this node that SENTINEL and RAFT LEADER tell clients: host:port or tls:host:port. Default: --addr." placeholder:"ADDR,…" group:"Cluster"`
	TLSCert         string        `name:"raft-tls-cert" help:"PEM file of this node's certificate for the Raft port." placeholder:"FILE" group:"Cluster"`
	TLSKey          string        `name:"raft-tls-key" help:"PEM file of the private key of --raft-tls-cert." placeholder:"FILE" group:"Cluster"`
	TLSCA           string        `name:"raft-tls-ca" help:"PEM file of the CAs that sign the nodes' certificates." placeholder:"FILE" group:"Cluster"`
	Insecure        bool          `name:"raft-insecure" help:"Allow a Raft port without TLS on an address other than loopback. Anybody who can reach it can change every limit." group:"Cluster"`
	ElectionTimeout time.Duration `name:"election-timeout" default:"1s" help:"Raft election timeout, 100ms to 1m. A silent leader is replaced after three quarters of it. Must be the same on all nodes." placeholder:"DURATION" group:"Cluster"`
	Log             string        `name:"raft-log" help:"Store of the Raft log if durability is strict: wal (one fsync per append) or bolt (two). An existing log is converted at startup. Default: the existing log's store, or wal." placeholder:"bolt|wal" group:"Cluster"`
	StaleDenials    bool          `name:"stale-denials" help:"As the leader, deny requests without waiting for a quorum. No limit is exceeded, but a deposed leader may briefly miss a reset or refund. Needs durability strict." group:"Cluster"`
}

// Upstream makes the server a sidecar of another one. Addrs is required.
type Upstream struct {
	Addrs        []string `name:"upstream" help:"Run as a sidecar of this server, or of these nodes of one cluster: host:port, tls:host:port or unix:/path. A sidecar stores nothing: it borrows tokens for hot keys, and forwards other checks." placeholder:"ADDR,…" group:"Sidecar"`
	User         string   `name:"upstream-user" help:"ACL user at the upstream, if not default." placeholder:"NAME" group:"Sidecar"`
	PasswordFile string   `name:"upstream-password-file" help:"File whose first line is the password at the upstream." placeholder:"FILE" group:"Sidecar"`
	TLSCA        string   `name:"upstream-tls-ca" help:"PEM file of the CAs that sign the upstream's certificates. Default: the system's CAs." placeholder:"FILE" group:"Sidecar"`
	TLSCert      string   `name:"upstream-tls-cert" help:"PEM file of the client certificate for an upstream with mutual TLS." placeholder:"FILE" group:"Sidecar"`
	TLSKey       string   `name:"upstream-tls-key" help:"PEM file of the private key of --upstream-tls-cert." placeholder:"FILE" group:"Sidecar"`
	Sidecars     int      `name:"sidecars" default:"1" help:"Number of sidecars. In the failure mode local, each allows 1/N of a limit." placeholder:"N" group:"Sidecar"`
}

// Durability selects how much data a crash can lose. The default is DurabilityStrict if Raft is configured,
// and otherwise DurabilityInterval.
type Durability string

// The levels of durability.
const (
	DurabilityNone     Durability = "none"     // a crash loses everything
	DurabilityInterval Durability = "interval" // with the journal, a process crash loses nothing; a host crash loses the last Config.Interval plus one flush
	DurabilityStrict   Durability = "strict"   // a crash loses nothing: each reply follows an fsync
)

// FailMode is the failure mode: how checks are answered when no decision can be made, for example after quorum
// loss.
type FailMode string

// The failure modes.
const (
	FailError  FailMode = "error"  // reply CLUSTERDOWN
	FailOpen   FailMode = "open"   // allow
	FailClosed FailMode = "closed" // deny
	FailLocal  FailMode = "local"  // decide on this node, by its share of the limit
)

// Standalone is for a program that runs nothing but one server, as the stint command does. With it, the server forces
// garbage collections to keep its peak memory low, and messages name flags and SIGHUP instead of fields and Reload.
type Standalone struct {
	Version    string         // for HELLO and INFO
	EventLoops int            // number of event loops on Linux; add it to GOMAXPROCS unless durability is strict
	LogFormat  string         // for CONFIG GET
	LogLevel   *slog.LevelVar // the level of Config.Logger, which CONFIG SET loglevel changes

	// CheckClients, if not nil, validates the value of CONFIG SET maxclients. An error rejects the change.
	CheckClients func(n int) error
	// Loaded, if not nil, is called after the keyspace is loaded and before clients can connect, so that the caller
	// can set the memory limit.
	Loaded func(*engine.Keyspace)
	// SecondLimiter, if not nil, reports a split brain for INFO. It describes a cluster that counts this single
	// server among its members, or returns "" if there is none.
	SecondLimiter func() string
	// MissingSecret, if not nil, makes Config.Validate skip the secret files that do not exist, and is called with
	// the path of each. Start ignores it.
	MissingSecret func(path string)
}
