package main

import (
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stint-dev/stint/server"
)

// Config is everything that can be set about the server. It is filled once,
// from flags, environment and file, checked by Validate, and not changed
// afterwards.
//
// The struct is the only place that knows an option: --help, the names of the
// environment variables, the keys of the file and docs/configuration.md are
// made from it.
type Config struct {
	Config string `help:"YAML file with the same options, such as interval: 500ms. The command line and environment variables override it." placeholder:"FILE" group:"General"`

	Addr       []string `help:"Address to listen on: host:port, tls:host:port for TLS, or unix:/path. Give it several times for several addresses." default:"127.0.0.1:6390" placeholder:"ADDR" group:"Network"`
	MaxClients Integer  `help:"Most clients that may be connected at once. The system must allow 32 more open files (ulimit -n), and one more for each --addr." default:"10000" placeholder:"N" group:"Network"`

	EventLoops string `help:"Event loops that serve connections, 0 to 256. auto: one for every two processors. 0: each connection has its own goroutine, as always over TLS and on systems other than Linux." default:"auto" placeholder:"auto|N" group:"Network"`

	IdleTimeout Duration `help:"Close connections that have sent nothing for this long. 0: never." default:"0" placeholder:"DURATION" group:"Network"`
	MaxArgument Size     `help:"Longest argument that a command may have." default:"1MiB" placeholder:"SIZE" group:"Network"`
	MaxOutput   Size     `help:"Longest reply. A client that asks for a longer one is disconnected." default:"64MiB" placeholder:"SIZE" group:"Network"`

	Requirepass     string `help:"Password for clients. Prefer --requirepass-file, because every user of the machine can read the arguments of a process." placeholder:"PASSWORD" group:"Security"`
	RequirepassFile string `help:"File whose first line is the password. SIGHUP reads it again." placeholder:"FILE" group:"Security"`
	ProtectedMode   string `help:"yes: without a password, refuse clients from other machines, unless they show a certificate that --tls-ca accepts. no: let everybody in." default:"yes" placeholder:"yes|no" group:"Security"`

	TLSCert string `name:"tls-cert" help:"PEM file of the certificate for tls: addresses, followed by any intermediate certificates. SIGHUP reads all TLS files again." placeholder:"FILE" group:"Security"`
	TLSKey  string `name:"tls-key" help:"PEM file of the private key of --tls-cert." placeholder:"FILE" group:"Security"`
	TLSCa   string `name:"tls-ca" help:"PEM file of authorities. TLS clients must show a certificate that one of them has signed. Default: they need none." placeholder:"FILE" group:"Security"`

	Dir        string   `help:"Folder for the state. It is created if it does not exist." default:"./stint-data" placeholder:"DIR" group:"State"`
	Durability string   `help:"What a crash loses. strict: nothing, because each answer waits for the disk. interval: the last --interval and the time that one flush takes. none: everything, because there is no state file. Default: interval, or strict with --raft-addr." placeholder:"none|interval|strict" group:"State"`
	Interval   Duration `help:"How often changes are written to disk, 10ms to 1h." default:"1s" placeholder:"DURATION" group:"State"`
	MaxMemory  Size     `help:"Most memory for keys, at least 1MiB. When it is full, new keys get the error OOM or their failure mode; existing keys, bans and overrides may use a quarter more. 0: no limit." default:"0" placeholder:"SIZE" group:"State"`

	Policies string `help:"YAML file of policies, which POLICY SET cannot change. SIGHUP reads it again; if it has a mistake, the old policies stay in use. Give every node of a cluster the same file." placeholder:"FILE" group:"Policies"`

	HTTPAddr      string   `name:"http-addr" help:"Answer over HTTP whether a request may pass, at this host:port. Addresses other than loopback need --http-token-file or --protected-mode no. At most 4096 connections. Default: off." placeholder:"ADDR" group:"HTTP"`
	HTTPTokenFile string   `name:"http-token-file" help:"File whose first line HTTP requests must send in the header X-Stint-Token. SIGHUP reads it again." placeholder:"FILE" group:"HTTP"`
	HTTPHeaders   []string `name:"http-headers" help:"Headers that tell callers about their limits: ratelimit (the IETF draft), ratelimit-draft-6 (formerly ratelimit-draft-7), x-ratelimit, x-ratelimit-epoch, retry-after-ms; or none." default:"ratelimit" placeholder:"NAME,…" group:"HTTP"`
	EnvoyRules    string   `help:"Answer Envoy's rate limit service at --http-addr, by this YAML file of envoyproxy/ratelimit or a folder of them. SIGHUP reads them again; if one has a mistake, the old limits stay in use." placeholder:"FILE|DIR" group:"HTTP"`

	Rules          string   `help:"YAML file that says which limits apply to requests that gateways ask about. SIGHUP reads it again; if it has a mistake, the old rules stay in use. Give every node of a cluster the same file." placeholder:"FILE" group:"HTTP"`
	TrustedProxies []string `help:"Addresses or networks of proxies in front of the gateway. stint believes the addresses that they write into X-Forwarded-For." placeholder:"ADDR,…" group:"HTTP"`

	NodeID          string   `name:"node-id" help:"Name of this node in its cluster: 1 to 64 letters, digits, - or _. It cannot change while the node keeps its folder." placeholder:"NAME" group:"Cluster"`
	RaftAddr        string   `help:"Address for the other nodes: host:port. It makes this server a node of a cluster." placeholder:"ADDR" group:"Cluster"`
	RaftAdvertise   string   `help:"Address at which the other nodes reach --raft-addr. Needed if that is 0.0.0.0 or [::]. Default: --raft-addr." placeholder:"ADDR" group:"Cluster"`
	Join            []string `help:"Raft addresses of the nodes, separated by commas. Give every node the same list. Once the node is a member, it only helps to find nodes whose address has changed." placeholder:"ADDR,…" group:"Cluster"`
	BootstrapExpect Integer  `help:"Create a new cluster when this many nodes are there: as many as --join lists. Ignored once there is a cluster. 0: only join an existing one." default:"0" placeholder:"N" group:"Cluster"`
	ClientAdvertise []string `help:"Addresses of this node that RAFT LEADER tells clients. Default: --addr." placeholder:"ADDR,…" group:"Cluster"`
	RaftTLSCert     string   `name:"raft-tls-cert" help:"PEM file of this node's certificate for the Raft port." placeholder:"FILE" group:"Cluster"`
	RaftTLSKey      string   `name:"raft-tls-key" help:"PEM file of the private key of --raft-tls-cert." placeholder:"FILE" group:"Cluster"`
	RaftTLSCa       string   `name:"raft-tls-ca" help:"PEM file of the authorities that sign the nodes' certificates." placeholder:"FILE" group:"Cluster"`
	RaftInsecure    bool     `help:"Allow a Raft port without certificates on an address other than loopback. Anybody who can reach it can change every limit." group:"Cluster"`
	ElectionTimeout Duration `help:"How long the leader may be silent before the others elect a new one, 100ms to 1m. Must be the same on all nodes." default:"1s" placeholder:"DURATION" group:"Cluster"`
	Fail            string   `help:"The answer when no decision can be made: error (CLUSTERDOWN), open (allowed), closed (refused), or local (this node decides alone, with its share of the limit)." default:"error" placeholder:"error|open|closed|local" group:"Cluster"`
	DecisionTimeout Duration `help:"How long a command waits for a leader and a majority if durability is strict, 10ms to 1m." default:"500ms" placeholder:"DURATION" group:"Cluster"`

	LogFormat string `help:"Format of the log on stderr: text or json." default:"text" placeholder:"text|json" group:"Log"`
	LogLevel  string `help:"Least severe messages to log: debug, info, warn or error." default:"info" placeholder:"LEVEL" group:"Log"`

	SlowlogSlowerThan Duration `help:"SLOWLOG lists commands that took at least this long. 0: every command." default:"10ms" placeholder:"DURATION" group:"Log"`
	SlowlogMaxLen     Integer  `help:"How many commands SLOWLOG keeps. 0: none." default:"128" placeholder:"N" group:"Log"`
	LatencyThreshold  Duration `help:"LATENCY lists commands, flushes and pauses that took at least this long. 0: none." default:"100ms" placeholder:"DURATION" group:"Log"`

	AdminAddr string `help:"Serve the operator's page, /metrics, /healthz and /readyz over HTTP at this host:port. Only the page's keys need the password, or without one a browser on this machine. Default: off." placeholder:"ADDR" group:"Log"`

	PprofAddr string `help:"Serve profiles for go tool pprof at this host:port. Loopback addresses only, because there is no password. Default: off." placeholder:"ADDR" group:"Log"`

	EnableDebugCommand bool     `help:"Allow DEBUG, which can stop the clock and delete everything. For tests only." group:"Testing"`
	DebugClock         *Integer `help:"Start with the clock stopped at this unix time in nanoseconds. For tests only." placeholder:"NS" group:"Testing"`
}

// Bounds of the options.
const (
	minInterval    = 10 * time.Millisecond // a flush is two syncs of the disk; more often than this it does nothing else
	maxInterval    = time.Hour             // what is lost in a crash; longer is surely a slip
	minMaxArgument = 4096                  // the longest key must fit
	maxMaxArgument = 512 << 20             // as in Redis
	minMaxOutput   = 1 << 20               // the replies to what is decided at a time, and to what clients ask at a handshake, must fit
	maxMaxClients  = server.MaxMaxClients
	maxEventLoops  = 256 // each has a thread and buffers of its own
	minMaxMemory   = server.MinMaxMemory
	maxSlowlog     = server.MaxSlowLog
	maxClock       = 1<<62 - 1 // latest instant the engine decides at, unix ns
)

// Validate checks what a type cannot: ranges and options that exclude one
// another. Words that an option chooses from may come in any case and are put
// into lower case. The error is an *optionError whose text a user understands.
func (c *Config) Validate() error {
	bad := func(flag, format string, args ...any) error {
		return &optionError{flag, fmt.Sprintf(format, args...)}
	}
	if len(c.Addr) == 0 {
		return bad("addr", "at least one address is needed")
	}
	if c.Durability == "" {
		c.Durability = "interval"
		if c.RaftAddr != "" {
			c.Durability = "strict"
		}
	}
	if on, err := server.ParseBool(c.ProtectedMode); on {
		c.ProtectedMode = "yes"
	} else if err == nil {
		c.ProtectedMode = "no"
	}
	for _, choice := range []struct {
		flag    string
		value   *string
		allowed []string
	}{
		{"protected-mode", &c.ProtectedMode, []string{"yes", "no"}},
		{"durability", &c.Durability, []string{"none", "interval", "strict"}},
		{"fail", &c.Fail, []string{"error", "open", "closed", "local"}},
		{"log-format", &c.LogFormat, []string{"text", "json"}},
		{"log-level", &c.LogLevel, []string{"debug", "info", "warn", "error"}},
	} {
		given := *choice.value
		*choice.value = strings.ToLower(given)
		if !slices.Contains(choice.allowed, *choice.value) {
			return bad(choice.flag, "%q is not one of %s", given, strings.Join(choice.allowed, ", "))
		}
	}
	c.EventLoops = strings.ToLower(c.EventLoops)
	seen := map[string]bool{}
	for _, a := range c.Addr {
		if err := checkAddr(a); err != nil {
			return bad("addr", "%v", err)
		}
		if seen[a] {
			return bad("addr", "%q is given twice", a)
		}
		seen[a] = true
	}
	if err := c.checkTLS(); err != nil {
		return err
	}
	if err := c.checkCluster(); err != nil {
		return err
	}
	if c.AdminAddr != "" {
		if err := checkHostPort(c.AdminAddr); err != nil {
			return bad("admin-addr", "%v", err)
		}
	}
	if err := c.checkHTTP(); err != nil {
		return err
	}
	if err := checkPprofAddr(c.PprofAddr); err != nil {
		return bad("pprof-addr", "%v", err)
	}
	switch {
	case c.MaxClients < 1 || c.MaxClients > maxMaxClients:
		return bad("max-clients", "%d is out of range: want 1 to %d", c.MaxClients, maxMaxClients)
	case !validLoops(c.EventLoops):
		return bad("event-loops", "%q is not auto, or a number from 0 to %d", c.EventLoops, maxEventLoops)
	case c.MaxArgument < minMaxArgument || c.MaxArgument > maxMaxArgument:
		return bad("max-argument", "%v is out of range: want %v to %v", c.MaxArgument, Size(minMaxArgument), Size(maxMaxArgument))
	case c.MaxOutput < minMaxOutput:
		return bad("max-output", "%v is too small: want at least %v", c.MaxOutput, Size(minMaxOutput))
	case c.MaxMemory != 0 && c.MaxMemory < minMaxMemory:
		return bad("max-memory", "%v is too small: want at least %v, or 0 for no limit", c.MaxMemory, Size(minMaxMemory))
	case c.Requirepass != "" && c.RequirepassFile != "":
		return bad("requirepass-file", "a password is given by --requirepass too: give one of them")
	case c.Dir == "" && c.Durability != "none":
		return bad("dir", "a folder is needed with --durability %s", c.Durability)
	case time.Duration(c.Interval) < minInterval || time.Duration(c.Interval) > maxInterval:
		return bad("interval", "%v is out of range: want %v to %v", c.Interval, Duration(minInterval), Duration(maxInterval))
	case c.SlowlogMaxLen > maxSlowlog:
		return bad("slowlog-max-len", "%d is out of range: want 0 to %d", c.SlowlogMaxLen, maxSlowlog)
	case c.LatencyThreshold != 0 && time.Duration(c.LatencyThreshold) < time.Millisecond:
		return bad("latency-threshold", "%v is too short: want at least 1ms, or 0 for nothing", c.LatencyThreshold)
	case c.DebugClock != nil && *c.DebugClock > maxClock:
		return bad("debug-clock", "%d is out of range: want unix nanoseconds, 0 to %d", *c.DebugClock, int64(maxClock))
	}
	return nil
}

// validLoops accepts auto and digits.
func validLoops(s string) bool {
	n, err := strconv.ParseUint(s, 10, 16)
	return s == "auto" || err == nil && n <= maxEventLoops
}

// eventLoops is the number of event loops to start. With one for every two
// processors the other half is for what the kernel does on the way to a client,
// for flushes and for connections that have to wait: docs/server.md.
func (c *Config) eventLoops() int {
	if c.EventLoops == "auto" {
		return max(1, runtime.GOMAXPROCS(0)/2)
	}
	n, _ := strconv.Atoi(c.EventLoops) // Validate has read it
	return n
}

// stateDir is the folder of the state file as an absolute path, so that logs
// and errors name the same folder whatever the working directory is.
func (c *Config) stateDir() string {
	if abs, err := filepath.Abs(c.Dir); err == nil {
		return abs
	}
	return c.Dir
}
