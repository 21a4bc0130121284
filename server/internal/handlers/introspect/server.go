// Package introspect has the commands about the server and its connections: INFO, CLIENT, CONFIG, COMMAND, SLOWLOG,
// LATENCY, RAFT, SAVE, HELLO and AUTH. It also keeps the command statistics, and builds the table of all commands.
// It makes no rate limit decisions, does network and disk I/O only through injected functions, and starts no
// goroutine.
package introspect

import (
	"context"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/access/acl"
	"github.com/stint-dev/stint/server/internal/access/audit"
	"github.com/stint-dev/stint/server/internal/backend/router"
	"github.com/stint-dev/stint/server/internal/backend/upstream"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/internal/config/control"
	"github.com/stint-dev/stint/server/internal/config/drift"
	"github.com/stint-dev/stint/server/internal/dispatch"
	"github.com/stint-dev/stint/server/internal/handlers/discovery"
	"github.com/stint-dev/stint/server/internal/handlers/pubsub"
	"github.com/stint-dev/stint/server/internal/handlers/scripts"
	"github.com/stint-dev/stint/server/internal/handlers/values"
	"github.com/stint-dev/stint/server/internal/network"
	"github.com/stint-dev/stint/server/internal/network/certs"
	"github.com/stint-dev/stint/server/rules"
)

// RedisVersion is the version of Redis whose protocol this server speaks. Clients check it.
const RedisVersion = "7.4.0"

// Server holds the state and dependencies of the server commands. Set its fields before the first connection, and
// do not reassign them afterwards. A nil field means that the feature is absent. The function fields are called
// concurrently.
type Server struct {
	Version string    // stint's version
	RunID   string    // 40 hexadecimal digits, new for each run
	Started time.Time // when the server was created
	Port    int       // the port of the first TCP listener, or 0

	Commands *command.Table // set by Init
	Password Password
	Users    *acl.Users // made by Init if it is nil
	Audit    audit.Log
	// Unprotected makes the server accept clients from other machines even if it has no password.
	Unprotected atomic.Bool

	Config   []Param // the settings that CONFIG shows, sorted by name
	Counters Counters
	Slowlog  SlowLog
	Latency  SlowEvents
	Erasures atomic.Int64        // calls of EraseLocalTraces, which outdate any cached list of keys
	Pauses   PauseWatch          // detects pauses of the process, with times from Ticks
	Scripts  *scripts.Library    // created by Init, unless shared with another Server
	Messages *pubsub.Hub         // made by Init if it is nil
	Sentinel *discovery.Sentinel // answers SENTINEL; made by Init

	// Asker dispatches commands to the store, and counts the commands that the store could not decide.
	Asker dispatch.Asker
	HTTP  Usage // latency of HTTP checks

	// Init supplies defaults for the nil functions in this group: the wall clock and empty stats.
	Now      func() time.Time
	Clock    func() int64                // the clock used for decisions, in Unix ns
	Keyspace func() engine.Stats         // the keyspace's current stats, including estimated key counts
	Counts   func() engine.Stats         // like Keyspace, but cheaper because it does not count keys
	Policies func() []engine.PolicyStats // per-policy stats of this process only
	// AskNodes queries every cluster node for its stats. Without a cluster, it returns one result.
	AskNodes func(context.Context, store.Query) []store.NodeCounts
	Traffic  func() network.RedisStats // network stats since startup or the last CONFIG RESETSTAT

	ClockAhead func() time.Duration // how far Clock is ahead of Wall; nil means no offset
	// PolicyFile returns when the policies file was last loaded successfully, and whether the latest attempt
	// failed. It is nil if there is no policies file.
	PolicyFile func() (read time.Time, failing bool)
	PolicyAt   func(name string) string                         // a policy's position in the policies file, as path:line
	RuleFiles  map[string]func() (read time.Time, failing bool) // like PolicyFile, for each other reloadable file, by option name
	Persist    Persister                                        // nil if there is no state file
	TLS        func() certs.Info                                // nil if no listener uses TLS
	Debug      Debugger                                         // nil if DEBUG is disabled
	SetOutage  func(on bool, keep uint64) error                 // DEBUG OUTAGE, which spares the connection keep; nil if DEBUG is disabled
	Cluster    Cluster                                          // nil if there is no Raft log
	Sidecar    *upstream.Store                                  // nil unless this server is a sidecar
	Router     *router.Router                                   // nil if there is no Raft log

	Barrier *SyncBarrier // set by Init; nil if there is no state file

	Revisions *control.Controller // manages configuration revisions; nil in a sidecar, or if not run by package embedded

	// Drift compares all nodes' configuration files with the current revision. It is nil unless package embedded
	// runs the server.
	Drift func() *drift.Status

	// AwaitShard means that this cluster must not decide requests until it has been added as a shard. The field
	// stays set afterwards; Awaited reports whether the cluster is still waiting.
	AwaitShard bool

	// SecondLimiter reports a split brain, like store.ClusterStatus.SecondLimiter. It is set only on a standalone
	// server with a members file.
	SecondLimiter func() string

	// PolicyMismatch reports whether this node's policies file has differed from the active file for several
	// minutes. A nil function means no mismatch.
	PolicyMismatch func() bool

	// RuleMatches lists how often each rule has matched. Like RuleFiles, it is keyed by option name.
	RuleMatches map[string]func(each func(name, match string, n int64))

	// DescribeRules, if not nil, lists the active rules with their counters.
	DescribeRules func() []rules.RuleStats

	// Backup returns a point-in-time copy of the whole state. It is nil if backups are unavailable.
	Backup func() (io.ReadCloser, error)

	// ConnTraffic returns a connection's traffic counters, and whether the connection still exists. Kill closes a
	// connection, and reports whether it existed. Killed is called after CLIENT KILL has closed n > 0 connections,
	// with the command's quoted args and the sender's address. Each of the three may be nil.
	ConnTraffic func(id uint64) (network.Traffic, bool)
	Kill        func(id uint64) bool
	Killed      func(n int64, which, by string)

	// ResetTraffic sets the transports' counters to 0 for CONFIG RESETSTAT.
	ResetTraffic func()

	clients clientRegistry
	backups sync.Map // backups being read: connection ID to io.ReadCloser
	uploads sync.Map // backups being received: connection ID to upload
	usage   []Usage  // by the command's index; see mergeUsageStripes
	stripes statsStripes
	errors  errorCounts

	perSecond atomic.Int64                          // commands a second
	sampled   struct{ at, commands, flushes int64 } // the time and counts at the last call of Sample
}

// Counters holds totals across all sessions.
type Counters struct {
	Commands     atomic.Int64 // commands run, including failed ones; updated every second and by TotalCommands
	AuthFailures atomic.Int64 // failed logins: wrong passwords, unknown users and throttled attempts
}

// NewTable returns the table of all commands. The server commands are bound to s, which may be nil if the table is
// used only for lookups.
func NewTable(s *Server) (t *command.Table) {
	library, messages := scripts.New(), new(pubsub.Hub)
	if s != nil && s.Messages != nil {
		messages = s.Messages
	}
	if s != nil && s.Scripts != nil {
		library = s.Scripts // leave library.Table alone: scripts may already be running with it, and it is equivalent
	} else {
		library.Messages = messages
		defer func() { library.Table = t }()
	}
	sentinel := &discovery.Sentinel{Name: discovery.DefaultName}
	var users *acl.Users
	if s != nil {
		s.Scripts, s.Messages, s.Sentinel, users = library, messages, sentinel, s.Users
	}
	return command.NewTable(append(slices.Concat(command.StoreCommands(), values.Commands(), [][]command.Command{library.Commands(), messages.Commands()}),
		s.connectionCommands(), s.clientCommands(), s.commandInfoCommands(), s.infoCommands(), s.configCommands(),
		s.slowlogCommands(), s.latencyCommands(), s.saveCommands(), s.statsCommands(), s.clockCommands(), replicaCommands(), s.raftCommands(),
		command.EraseCommands(s.runEraseTraces),
		s.shardCommands(), revisionCommands(func() *control.Controller { return s.Revisions }), sentinel.Commands(), users.Commands())...)
}

// Init fills in defaults, and builds the command table and its statistics. Call it once, before the first
// connection.
func (s *Server) Init() {
	if s.Now == nil {
		s.Now = time.Now
	}
	if s.Clock == nil {
		s.Clock = func() int64 { return s.Now().UnixNano() }
	}
	if s.Keyspace == nil {
		s.Keyspace = func() engine.Stats { return engine.Stats{} }
	}
	if s.Counts == nil {
		s.Counts = s.Keyspace
	}
	if s.Policies == nil {
		s.Policies = func() []engine.PolicyStats { return nil }
	}
	if s.AskNodes == nil {
		s.AskNodes = func(context.Context, store.Query) []store.NodeCounts { return make([]store.NodeCounts, 1) }
	}
	if s.Traffic == nil {
		s.Traffic = func() network.RedisStats { return network.RedisStats{} }
	}
	if s.Users == nil {
		s.Users = acl.New(NewTable(nil), nil)
	}
	s.Users.Password, s.Users.Replaced = &s.Password, s.killRevokedClients
	s.Commands = NewTable(s)
	if disk, ok := s.Persist.(Disk); ok {
		s.Barrier = NewSyncBarrier(s.Commands, disk, s.Failed)
	}
	s.Asker.Table, s.Asker.Failed = s.Commands, s.Failed
	s.Asker.Took = func(d time.Duration) { s.HTTP.recordCalls(1, int64(d)) }
	s.usage = make([]Usage, len(s.Commands.All))
	for i := range s.stripes.all {
		s.stripes.all[i].usage = make([]atomic.Pointer[Usage], len(s.usage))
	}
	s.Slowlog.From.Store(-1)
}

// Persister saves the keyspace.
type Persister interface {
	Save() error           // returns when everything decided before the call is on disk
	BackgroundSave() error // begins a save and returns
	Info() store.SaveStatus
}

// Debugger implements DEBUG CLOCK and DEBUG RESET.
type Debugger interface {
	Now() int64           // reads the decision clock without contacting other nodes, in Unix ns
	FreezeClock(ns int64) // stops the clock at the given Unix time
	RunClock()            // unfreezes the clock
	Reset() error         // clears the state and the latest observed time
}
