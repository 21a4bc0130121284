package cluster

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/seeded"
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
)

// Config is everything that a Group needs.
type Config struct {
	NodeID string // [A-Za-z0-9_-]{1,64}
	Dir    string // of the node; the caller holds its lock

	// Port opens the Raft port; nil for a single voter, which has none.
	Port *PortConfig

	Keyspace  *engine.Keyspace // empty; the Group fills it
	Executor  store.Executor
	Begin     func(*engine.Tx) // run and committed when this node begins to lead, before its first decision, and when the format level rises; nil: nothing
	Log       LogStore         // closed by Close
	Snapshots raft.SnapshotStore

	// Rights makes the rights of a forwarded request from its user and store.Rights.String; nil: such requests are refused.
	Rights func(user, rules string) (store.Rights, error)

	// Lookup finds the number of a command for the words that another node has sent. SlowRead reports whether
	// a command only reads and may take long.
	Lookup   func(args [][]byte) (cmd int32, ok bool)
	SlowRead func(cmd int32) bool

	// HasNewWords, if not nil, reports whether a request may have words that a leader before version 9 of the node protocol
	// rejects. Such a leader gets the words that WithoutNewWords returns.
	HasNewWords     func(r *store.Request) bool
	WithoutNewWords func(r *store.Request) [][]byte

	// StaleDenials, if not nil, lets the leader answer plain denials from its applied state, and reports whether a command
	// is a check that may be tried on an engine.Probe. A deposed leader may then deny for a quarter of ElectionTimeout.
	StaleDenials func(cmd int32) bool

	// Slots appends the hash slots of a request's keys, and reports whether it changes the catalog; prepare is that
	// of its batch. CrossSlot describes a recent script or transaction on several slots, or returns "". A cluster
	// without them can be no shard.
	Slots     func(r *store.Request, prepare bool, dst []uint16) (slots []uint16, catalog bool)
	CrossSlot func() string

	Peers *Peers // nil: the server has no revisions

	// Scripts, if not nil, is told of the scripts that [Group.Script] loads on any node.
	Scripts store.ScriptCache

	// Heard is called with messages that another node has sent by Tell. It must not wait. Nil: they are
	// ignored.
	Heard func(message []byte)

	Clients []string // addresses at which clients reach this node
	Version string   // of the program

	DecisionTimeout time.Duration // how long a command may wait; 0: 500 ms
	ElectionTimeout time.Duration // how long a node waits for the leader before an election; 0: 1 s
	SnapshotBytes   int64         // least size of the log for a new snapshot; 0: 64 MiB

	Now    func() time.Time // wall clock with a monotonic reading; nil: time.Now
	Frozen *int64           // the test clock stands at this time from the start, unix ns
	Logger *slog.Logger     // nil: nothing is logged

	// Fatal is told why the node has failed, for example by a full disk. The node has then stopped deciding and
	// voting for good, and Status says why; Close must still be called. Fatal runs at most once, in a goroutine
	// that nothing waits for, and never if Open returns an error. Nil: the failure is logged.
	Fatal func(error)

	// For tests.
	transport baseTransport
	calls     Calls
	bug       seeded.Bug
}

// ErrConfig is wrapped by the error of Open for a Config that lacks a required field.
var ErrConfig = errors.New("cluster: invalid configuration")

// PortConfig is what a node needs to meet others.
type PortConfig struct {
	Listener  net.Listener // closed by Close
	Advertise string       // host:port at which other nodes reach it
	ServerTLS *tls.Config  // both nil: without TLS
	ClientTLS *tls.Config

	// Dial connects to the Raft ports of other nodes. If it is nil, a net.Dialer does.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)

	// GetClientTLS, if set, replaces ClientTLS at each dial, so that certificates and CAs can be reloaded. ServerTLS
	// has GetConfigForClient for that.
	GetClientTLS func() *tls.Config
	// CertificateExpiry, if set, returns when other nodes stop accepting this one's certificate. It must be quick.
	CertificateExpiry func() time.Time

	// Join has addresses of Raft ports where a cluster may be; this node's own may be among them. Expect, if
	// above 0, is how many nodes start a new cluster: exactly those of Join, when all of them answer and are
	// empty.
	Join   []string
	Expect int

	// Members, if set, returns the sorted addresses of the nodes that the cluster is to have, or nil while they are
	// unknown. They take the place of Join and Expect, and the leader removes other members. It must be quick.
	Members func() []string

	// AwaitRestore keeps a new cluster from being bootstrapped without a state: see [Group.BeginRestore].
	AwaitRestore bool
}

// LogStore stores Raft's log, votes and terms on disk. When a method that changes something returns, the
// change survives a crash of the machine. Its writes rely on renames in Config.Dir, so a log on disk should
// also have the method RenameFile of persist.Log.
type LogStore interface {
	raft.LogStore
	raft.StableStore
	Bytes() int64 // of all entries, roughly
	Close() error
}

// Calls is the part of the Raft port that a Group uses. *port.Port is one.
type Calls interface {
	// Go asks the node with Raft ID to (empty: any) at addr; done is
	// called once. It does not block. payload is copied.
	Go(addr, to string, kind uint8, payload []byte, done func(reply []byte, err error))
	// Call is Go, and waits.
	Call(ctx context.Context, addr, to string, kind uint8, payload []byte) ([]byte, error)
}

// DecisionTimeout is how long a command may wait.
func (g *Group) DecisionTimeout() time.Duration { return g.cfg.DecisionTimeout }
