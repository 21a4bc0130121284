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
	NodeID string // the node's name, matching [A-Za-z0-9_-]{1,64}
	Dir    string // the data directory, which the caller must have locked

	// Port configures the Raft port. It is nil for a single node without peers.
	Port *PortConfig

	Keyspace  *engine.Keyspace // must be empty; the Group loads the replicated state into it
	Executor  store.Executor
	Begin     func(*engine.Tx) // optional transaction, committed before a new leader serves requests and when the format level rises; with shards, only on the first shard
	Log       LogStore         // closed by Close
	Snapshots raft.SnapshotStore

	// Rights rebuilds a forwarded request's ACL from the user name and the output of store.Rights.String. If it is
	// nil, forwarded requests that carry a user are rejected.
	Rights func(user, rules string) (store.Rights, error)
	// RejectedLogins, if not nil, returns this node's reply to store.Query.Logins.
	RejectedLogins func() []store.RejectedLogins

	// Lookup returns the command number for the arguments of a forwarded request. SlowRead reports whether a
	// command is read-only and may take a long time.
	Lookup   func(args [][]byte) (cmd int32, ok bool)
	SlowRead func(cmd int32) bool

	// StaleDenials, if not nil, lets the leader deny requests from its applied state without a quorum round trip.
	// The function reports whether a command is a check that may be evaluated on an engine.Probe. With this option,
	// a deposed leader may keep denying for a quarter of ElectionTimeout.
	StaleDenials func(cmd int32) bool

	// Slots appends the hash slots of a request's keys to dst, and reports whether the request changes the catalog
	// (the policies and other data that all shards share). prepare is the batch's Prepare flag. CrossSlot describes
	// a recent script or transaction that used several slots, or returns "". Both functions are required for
	// sharding.
	Slots     func(r *store.Request, prepare bool, dst []uint16) (slots []uint16, catalog bool)
	CrossSlot func() string

	Peers *Peers // nil if the server does not use configuration revisions

	// Scripts, if not nil, is notified of the scripts that [Group.Script] loads on any node.
	Scripts store.ScriptCache

	// Heard, if not nil, receives the messages that other nodes broadcast with [Group.Tell]. It must not block.
	Heard func(message []byte)

	Clients []string // addresses at which clients reach this node
	Version string   // the release of this binary

	DecisionTimeout time.Duration // how long a command waits for a leader that makes no progress; 0: 500 ms
	ElectionTimeout time.Duration // how long a node waits for the leader before an election; 0: 1 s
	SnapshotBytes   int64         // minimum log size that triggers a snapshot; 0: 64 MiB

	Now    func() time.Time // wall clock with a monotonic reading; nil: time.Now
	Frozen *int64           // if not nil, the clock starts frozen at this time (Unix ns), for tests
	Logger *slog.Logger     // nil: nothing is logged

	// Fatal is called with the cause when the node fail-stops, for example on a full disk. The node has then
	// permanently stopped serving and voting, and Status reports the cause, but Close must still be called. Fatal
	// is called at most once, on a goroutine that Close does not wait for, and never if Open returns an error. If
	// Fatal is nil, the failure is logged.
	Fatal func(error)

	// For tests.
	transport baseTransport
	calls     Calls
	bug       seeded.Bug
}

// ErrConfig is wrapped by the error that Open or Resize returns if a required configuration field is missing.
var ErrConfig = errors.New("cluster: invalid configuration")

// PortConfig configures a node's Raft port and how the node finds its peers.
type PortConfig struct {
	Listener  net.Listener // closed by Close
	Advertise string       // host:port at which other nodes reach this node
	ServerTLS *tls.Config  // leave ServerTLS and ClientTLS nil to disable TLS
	ClientTLS *tls.Config

	// Dial connects to the Raft ports of other nodes. If it is nil, a net.Dialer does.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)

	// GetClientTLS, if set, replaces ClientTLS at each dial, so that certificates and CAs can be reloaded. On the
	// server side, use ServerTLS.GetConfigForClient.
	GetClientTLS func() *tls.Config
	// CertificateExpiry, if set, returns the time at which other nodes will stop accepting this node's certificate.
	// It must return quickly.
	CertificateExpiry func() time.Time

	// Join lists the Raft addresses to probe for an existing cluster, and may include this node's address. Expect,
	// if positive, enables bootstrapping and must equal the number of Join addresses. A new cluster is bootstrapped
	// once all those nodes are reachable and empty.
	Join   []string
	Expect int

	// Members, if set, returns the sorted addresses of the desired members, or nil while they are unknown. The list
	// replaces Join and Expect, and the leader removes unlisted members. Members must return quickly.
	Members func() []string

	// AwaitRestore delays bootstrapping a new cluster until a backup has been uploaded; see [Group.BeginRestore].
	AwaitRestore bool

	// CheckBootstrap, if set, is called before this node takes part in bootstrapping a cluster that imports no state.
	// An error is fatal to the node.
	CheckBootstrap func() error
}

// LogStore stores Raft's log, votes and terms. Every write must be durable when the method returns. Some writes
// assume that an earlier rename in Config.Dir is durable, so an on-disk implementation should also provide
// RenameFile, as persist.Log does.
type LogStore interface {
	raft.LogStore
	raft.StableStore
	Bytes() int64 // approximate total size of the entries
	Close() error
}

// Calls sends RPCs to other nodes. *port.Port implements it.
type Calls interface {
	// Go sends an RPC to addr without blocking, and calls done exactly once. The argument "to" is the expected Raft
	// ID of the receiver, or empty to accept any node. payload is copied.
	Go(addr, to string, kind uint8, payload []byte, done func(reply []byte, err error))
	// Call is like Go, but waits for the reply.
	Call(ctx context.Context, addr, to string, kind uint8, payload []byte) ([]byte, error)
}

// DecisionTimeout returns how long a command waits for a leader that makes no progress.
func (g *Group) DecisionTimeout() time.Duration { return g.cfg.DecisionTimeout }
