package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/failover"
	"github.com/stint-dev/stint/cluster/internal/port"
	"github.com/stint-dev/stint/cluster/internal/shard"
	"github.com/stint-dev/stint/cluster/internal/splitbrain"
	"github.com/stint-dev/stint/cluster/internal/state"
)

// Group is one node's part of a replicated keyspace. Its methods may be called
// from any goroutine. The package comment lists its goroutines and the order of its locks.
type Group struct {
	cfg   Config
	log   *slog.Logger
	id    raft.ServerID
	bugs  bugSwitch
	count counts

	state      *state.State // its lock is the apply lock
	disk       *watchedLog
	deferred   *deferredLog // disk, as Raft sees it
	trans      *transport
	calls      Calls                 // nil: this node has no Raft port
	acceptRaft func()                // makes the port accept connections for Raft; nil: there is no port
	drainCalls func(context.Context) // see port.Drain; nil: there is no port
	raft       *raft.Raft
	ready      chan struct{} // closed when raft is there

	dialProbe func(ctx context.Context, addr, id string) ([]byte, error) // sends rpc.KindProbe on a new connection

	clusterID     atomic.Pointer[string] // empty: none yet
	foundingLevel int                    // format level that all founders of a new cluster know; 0: another node founded it

	// Goroutines, in the order in which Close waits for them.
	ctx     context.Context // ends with Close or a failure
	cancel  context.CancelFunc
	joining sync.WaitGroup // the goroutine that looks for a cluster
	leads   sync.WaitGroup // watchLeader, the goroutine that leads, and its successors that wait
	halted  chan struct{}  // closed when Raft has stopped
	wg      sync.WaitGroup // goroutines that run as long as Raft does
	readers sync.WaitGroup // slow reads, answers to other nodes, and the leader's work on the members
	stopped chan struct{}  // closed when all have ended and the log is closed
	stopErr error          // set before that

	// See node_failstop.go.
	failStop
	restoring chan struct{} // holds a value while Raft restores an import
	importing atomic.Bool   // Raft restores an import

	// Where batches are decided, and which ones wait.
	term       atomic.Uint64 // the term in which this node decides; 0: it does not
	mu         sync.Mutex    // for the next five
	closing    bool
	route      route
	leaderless time.Time // since when no leader is known; unused while there is one
	waiting    []*ticket
	retrying   bool                   // a timer will call dispatch
	work       chan struct{}          // something waits for the proposer
	proposals  chan proposal          // the same, for entries that do not come from a batch
	pauses     chan (<-chan struct{}) // see pauseProposer
	changes    chan struct{}          // see Changes
	deadlines  deadlines
	denials    *staleDenials // nil: the option is off

	warnedOfOlderLeader atomic.Bool
	slowRead            chan struct{} // holds a value while a slow read runs

	clock clusterClock

	// The other nodes.
	acks        *acks
	failover    *failover.Detector
	progress    progress
	inbox       inbox
	forks       forkGuard
	removal     removalWatch
	reconciler  reconciler
	absence     absence
	superseded  supersession
	splitBrain  splitbrain.Detector
	stopping    atomic.Bool // see HandOver
	restoreWait restoreWait
	caughtUp    atomic.Bool                // see noteProgress
	changing    chan struct{}              // a lock, held while the leader waits for a change of the membership
	news        atomic.Pointer[leaderNews] // nil: none yet
	moved       sync.Map                   // raft.ServerID to string: addresses that findOthers has found, and that may be newer than the configuration
	unanswered  sync.Map                   // raft.ServerID to time.Time: when AskNodes last waited for a node in vain
	trouble     atomic.Pointer[string]     // what is wrong between this node and its cluster; nil: nothing known
	clusterAddr atomic.Pointer[string]     // see SetClusterAddr

	// The other shards.
	siblings Calls // to their nodes; nil: this cluster can be no shard
	shards   *shard.Coordinator
	steps    chan shardStep // from the coordinator to the proposer

	freeze   sync.Mutex // held while the keyspace is frozen; the apply lock is taken under it
	snapshot snapshotState
	hash     stateHash
}

// Open starts a node with the content of its log and snapshots. If they are empty, it founds a cluster or
// looks for one. It returns before there is a leader. After an error the caller closes Log and the Listener.
func Open(cfg Config) (g *Group, err error) {
	if cfg.Keyspace == nil || cfg.Executor == nil || cfg.Log == nil || cfg.Snapshots == nil {
		return nil, fmt.Errorf("%w: Keyspace, Executor, Log and Snapshots are required", ErrConfig)
	}
	if cfg.Port != nil && cfg.Port.Listener == nil && cfg.transport == nil {
		return nil, fmt.Errorf("%w: Port needs a Listener", ErrConfig)
	}
	if cfg.DecisionTimeout <= 0 {
		cfg.DecisionTimeout = 500 * time.Millisecond
	}
	if cfg.ElectionTimeout <= 0 {
		cfg.ElectionTimeout = time.Second
	}
	if cfg.SnapshotBytes <= 0 {
		cfg.SnapshotBytes = 64 << 20
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.Lookup == nil {
		cfg.Lookup = func([][]byte) (int32, bool) { return 0, false }
	}
	g = &Group{
		cfg: cfg, log: cfg.Logger, bugs: newBugSwitch(cfg.bug), acks: newAcks(), leaderless: time.Now(),
		ready: make(chan struct{}), halted: make(chan struct{}), proposals: make(chan proposal),
		work: make(chan struct{}, 1), slowRead: make(chan struct{}, 1), changes: make(chan struct{}, 1),
		stopped: make(chan struct{}), restoring: make(chan struct{}, 1), changing: make(chan struct{}, 1), pauses: make(chan (<-chan struct{})),
		steps: make(chan shardStep),
	}
	if cfg.Peers != nil {
		cfg.Peers.g = g
	}
	g.healthy, g.fatal = context.WithCancelCause(context.Background())
	g.ctx, g.cancel = context.WithCancel(g.healthy)
	if err := g.checkImport(); err != nil {
		return nil, err
	}
	if err := g.identify(); err != nil {
		return nil, err
	}
	g.failover = newFailureDetector(g)
	g.inbox = inbox{g: g, requests: make(chan raft.RPC)}
	g.disk = &watchedLog{
		LogStore: cfg.Log, failStop: g.failStop, dir: cfg.Dir, hangAfter: max(cfg.ElectionTimeout, 200*time.Millisecond), logger: g.log,
	}
	g.forks = forkGuard{disk: g.disk, snapshots: cfg.Snapshots}
	g.snapshot.writing = make(chan struct{}, 1)
	g.state = state.New(g.stateOptions())
	g.initClock()
	g.shards = newCoordinator(g)
	g.denials = newStaleDenials(g)
	g.deadlines = deadlines{after: cfg.DecisionTimeout, end: g.overdue}
	if err := g.begin(); err != nil {
		g.cancel()
		return nil, errors.Join(err, g.cfg.transport.Close())
	}
	if p, ok := g.calls.(*port.Port); ok {
		g.wg.Go(func() { g.splitBrain.Run(g.ctx, p, splitBrainHost{g}, cfg.ElectionTimeout, g.log) })
	}
	context.AfterFunc(g.healthy, g.afterFailure)
	return g, nil
}

func (g *Group) stateOptions() state.Options {
	return state.Options{
		Keyspace: g.cfg.Keyspace, Level: formatLevel(), Now: g.cfg.Now, Fatal: g.fatal, Changed: g.stateChanged,
		Fenced: func() { g.count.add(&g.count.Fenced, 1) }, Bugs: g.bugs.Switch, Scripts: g.cfg.Scripts,
		Diverged: g.forks.condemn,
	}
}

// initClock needs the node's identity and state.
func (g *Group) initClock() {
	g.clock = clusterClock{
		host: g, id: g.id, local: g.cfg.Now, state: g.state, keyspace: g.cfg.Keyspace, timeout: g.cfg.ElectionTimeout, log: g.log,
	}
	g.clock.unfreeze()
	if g.cfg.Frozen != nil {
		g.clock.frozen.Store(*g.cfg.Frozen)
	}
}

// isReady reports whether this node takes part in Raft.
func (g *Group) isReady() bool {
	select {
	case <-g.ready:
		return true
	default:
		return false
	}
}

// signal wakes the reader of a channel with room for one value.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
