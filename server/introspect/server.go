// Package introspect has the commands about the server and its connections: INFO, CLIENT, CONFIG, COMMAND,
// SLOWLOG, LATENCY, RAFT, SAVE, HELLO and AUTH. It counts what sessions run, and has the table of all
// commands. It decides nothing, does I/O only through the functions that it gets, and starts no goroutine.
//
// Applications should not import it: it is a part of the server, which package embedded runs.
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
	"github.com/stint-dev/stint/server/ask"
	"github.com/stint-dev/stint/server/command"
	"github.com/stint-dev/stint/server/internal/acl"
	"github.com/stint-dev/stint/server/internal/audit"
	"github.com/stint-dev/stint/server/internal/discovery"
	"github.com/stint-dev/stint/server/internal/grantflush"
	"github.com/stint-dev/stint/server/internal/pause"
	"github.com/stint-dev/stint/server/internal/revision/control"
	"github.com/stint-dev/stint/server/internal/revision/drift"
	"github.com/stint-dev/stint/server/internal/revision/respapi"
	"github.com/stint-dev/stint/server/internal/router"
	"github.com/stint-dev/stint/server/internal/rulestats"
	"github.com/stint-dev/stint/server/internal/upstream"
	"github.com/stint-dev/stint/server/pubsub"
	"github.com/stint-dev/stint/server/scripts"
	"github.com/stint-dev/stint/server/transport"
	"github.com/stint-dev/stint/server/values"
)

// RedisVersion is the version of Redis whose protocol this server speaks. Clients check it.
const RedisVersion = "7.4.0"

// Server is what commands about the server need. Fill it before the first connection; after that only the
// counters change. If a field is nil, the thing does not exist. Many goroutines call the functions at once.
type Server struct {
	Version string    // of stint; if empty, Init uses BuildVersion
	RunID   string    // 40 hexadecimal digits, new for each run
	Started time.Time // start of the process
	Port    int       // of the first TCP listener, or 0

	Commands *command.Table // set by Init
	Password Password
	Users    *acl.Users // made by Init if it is nil
	Audit    audit.Log
	// Unprotected accepts clients of other machines even without a password.
	Unprotected atomic.Bool

	Config   []Param // settings of CONFIG, by name
	Counters Counters
	Slowlog  SlowLog
	Latency  SlowEvents
	Pauses   pause.Watch         // in Ticks
	Scripts  *scripts.Library    // made by Init, unless it is that of another Server
	Messages *pubsub.Hub         // made by Init if it is nil
	Sentinel *discovery.Sentinel // answers SENTINEL; made by Init

	// Asker decides commands, and counts those that were not decided.
	Asker ask.Asker
	HTTP  Usage // decisions over HTTP

	// If these are nil, Init uses the wall clock and empty counts.
	Now      func() time.Time
	Clock    func() int64                // of decisions, unix ns
	Keyspace func() engine.Stats         // counts at the clock's time
	Counts   func() engine.Stats         // the same without the keys, which need not be read for it
	Policies func() []engine.PolicyStats // of this process
	// AskNodes asks every node of the cluster for its counts. Without a cluster there is one answer.
	AskNodes func(context.Context, store.Query) []store.NodeCounts
	Traffic  func() transport.Stats // since the start or the last CONFIG RESETSTAT

	ClockAhead func() time.Duration // how far Clock is ahead of Now; nil: not at all
	// PolicyFile returns when the policies file was last read without a mistake, and whether the last reading
	// had one; nil: there is no file.
	PolicyFile func() (read time.Time, failing bool)
	PolicyAt   func(name string) string                         // where that file has a policy: path:line
	RuleFiles  map[string]func() (read time.Time, failing bool) // the same for every other reloadable file, by its option
	Persist    Persister                                        // nil: nothing is saved
	TLS        func() transport.CertificateInfo                 // nil: no address has TLS
	Debug      Debugger                                         // nil: DEBUG is refused
	Cluster    Cluster                                          // nil: there is no cluster
	Sidecar    *upstream.Store                                  // nil: this is no sidecar
	Router     *router.Router                                   // nil: there is no Raft log

	Grants *grantflush.Barrier // set by Init; nil: there is no state file

	Revisions *control.Controller // of the configuration; nil in a sidecar, and in a server that package embedded does not run

	// Drift compares the files of all nodes with the revision; nil in a server that package embedded does not run.
	Drift func() *drift.Status

	// AwaitShard says that the cluster is meant to be added as a shard, and must decide nothing by itself.
	AwaitShard bool

	// SecondLimiter is that field of store.ClusterStatus for a single server with a members file; nil for others.
	SecondLimiter func() string

	// PolicyMismatch reports whether this node's policies file has differed from the one in force for minutes; nil: no.
	PolicyMismatch func() bool

	// RuleMatches lists how often each rule has matched, by the same options as RuleFiles.
	RuleMatches map[string]func(each func(name, match string, n int64))

	// DescribeRules lists the rules in force with their counters; nil: there are none.
	DescribeRules func() []rulestats.Rule

	// Backup copies the whole state as it is at one instant; nil: there are no backups.
	Backup func() (io.ReadCloser, error)

	// ConnTraffic returns what the connection with that ID has sent and received, and whether it still
	// exists; nil: unknown. Kill closes a connection and reports whether it existed; nil: none can be closed.
	// Killed is called after a CLIENT KILL that has closed n connections, at least one, with its words,
	// quoted, and the address of the client that has sent it.
	ConnTraffic func(id uint64) (transport.Traffic, bool)
	Kill        func(id uint64) bool
	Killed      func(n int64, which, by string)

	// ResetTraffic sets the transports' counters to 0 for CONFIG RESETSTAT.
	ResetTraffic func()

	clients clientRegistry
	backups sync.Map // by the ID of the connection that reads one: io.ReadCloser
	uploads sync.Map // by the ID of the connection that sends a backup: upload
	usage   []Usage  // by the command's index; see mergeUsageStripes
	stripes statsStripes
	errors  errorCounts

	perSecond atomic.Int64                          // commands a second
	sampled   struct{ at, commands, flushes int64 } // when Sample was last called
}

// Counters count what sessions do.
type Counters struct {
	Commands     atomic.Int64 // commands run, errors included, as of the last second or call of TotalCommands
	AuthFailures atomic.Int64 // wrong passwords
}

// NewTable returns the table of all commands. Those about the server use s, which is nil for a table that is
// only read.
func NewTable(s *Server) (t *command.Table) {
	library, messages := scripts.New(), new(pubsub.Hub)
	if s != nil && s.Messages != nil {
		messages = s.Messages
	}
	if s != nil && s.Scripts != nil {
		library = s.Scripts // it may be running scripts already, with an equal table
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
		s.shardCommands(), respapi.Commands(func() *control.Controller { return s.Revisions }), sentinel.Commands(), users.Commands())...)
}

// Init makes the table of commands and their counts. Call it once, before the first connection.
func (s *Server) Init() {
	if s.Version == "" {
		s.Version = BuildVersion()
	}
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
		s.Traffic = func() transport.Stats { return transport.Stats{} }
	}
	if s.Users == nil {
		s.Users = acl.New(NewTable(nil), nil)
	}
	s.Users.Password, s.Users.Replaced = &s.Password, s.killRevokedClients
	s.Commands = NewTable(s)
	if flusher, ok := s.Persist.(grantflush.Flusher); ok {
		s.Grants = grantflush.New(s.Commands, flusher, s.Failed)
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

// Debugger has the test clock, and can reset everything.
type Debugger interface {
	FreezeClock(ns int64) // unix ns; the clock stands still there
	RunClock()            // the clock runs again
	Reset() error         // empties everything and forgets the latest time seen
}
