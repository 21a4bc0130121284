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
	"github.com/stint-dev/stint/cluster/internal/seeded"
	"github.com/stint-dev/stint/cluster/internal/shard"
	"github.com/stint-dev/stint/cluster/internal/splitbrain"
	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
)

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
	transport inner
	calls     Calls
	bug       seeded.Bug
}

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
	membership  membership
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

// ErrConfig is wrapped by the error of Open for a Config that lacks a required field.
var ErrConfig = errors.New("cluster: invalid configuration")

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

// Serving reports whether batches can be decided through this node now.
func (g *Group) Serving() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	excluded, _ := g.Excluded()
	return !g.closing && g.failure() == nil && excluded == "" && g.route != route{} && !g.leaderStuck(g.route)
}

// start takes part in Raft.
func (g *Group) start() error {
	if g.acceptRaft != nil {
		g.acceptRaft()
	}
	g.deferred = g.newDeferredLog()
	g.trans = &transport{inner: g.cfg.transport, g: g}
	notify := make(chan bool, 16)
	conf := g.raftConfig(notify)
	if g.calls != nil { // a single voter commits its log at once
		if err := g.replay(); err != nil {
			return fmt.Errorf("start Raft: %w", err)
		}
		conf.NoSnapshotRestoreOnStart = true
	}
	r, err := raft.NewRaft(conf, guardedState{g.state, g}, g.deferred, g.deferred, guardedSnapshots{g.cfg.Snapshots, g}, g.trans)
	if failure := g.failure(); failure != nil {
		if err == nil {
			_ = r.Shutdown().Error() // always nil
		}
		err = failure
	}
	if err != nil {
		return fmt.Errorf("start Raft: %w", err)
	}
	g.raft = r
	news := make(chan raft.Observation, 16)
	r.RegisterObserver(raft.NewObserver(news, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.LeaderObservation, raft.RaftState:
			return true
		}
		return false
	}))
	g.electSolo()
	g.leads.Go(func() { g.watchLeader(news, notify) })
	g.wg.Go(func() { g.deferred.flush(g.halted) })
	g.wg.Go(g.takeSnapshots)
	g.wg.Go(func() { g.inbox.run(g.cfg.transport.Consumer()) })
	g.wg.Go(func() { g.clock.watchWall(g.ctx) })
	if g.calls != nil {
		g.wg.Go(g.keepInTouch)
		g.wg.Go(func() { g.failover.Run(g.ctx) })
		g.wg.Go(func() { g.membership.watch(g) })
		if p, ok := g.calls.(*port.Port); ok {
			g.wg.Go(func() { g.superseded.watch(g, port.Foreign{Port: p}) })
		}
		if g.cfg.Port != nil && g.cfg.Port.Members != nil {
			g.reconciler.g = g
			g.wg.Go(g.reconciler.run)
		}
	}
	close(g.ready)
	if g.siblings != nil {
		g.shards.Start() // before the first batch
	}
	g.updateRoute()
	return nil
}

// newDeferredLog defers only writes to a WAL, and none on a node without peers, which has nothing to do meanwhile.
func (g *Group) newDeferredLog() *deferredLog {
	return &deferredLog{
		watchedLog: g.disk,
		forks:      &g.forks,
		enabled:    g.calls != nil && g.logStoreName() == "wal",
		leads:      func() bool { return g.isReady() && g.isElected() },
		bugs:       g.bugs,
		writes:     make(chan *deferredWrite, 1),
	}
}

// logStoreName returns the name of the log's store, or "" if it has none.
func (g *Group) logStoreName() string {
	if named, ok := g.cfg.Log.(interface{ Store() string }); ok {
		return named.Store()
	}
	return ""
}

// raftConfig is Raft's configuration. Raft takes no snapshots by itself, because it would count entries, and
// takeSnapshots counts bytes.
func (g *Group) raftConfig(notify chan<- bool) *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = g.id
	c.HeartbeatTimeout = g.cfg.ElectionTimeout
	c.ElectionTimeout = g.cfg.ElectionTimeout
	c.LeaderLeaseTimeout = g.cfg.ElectionTimeout / 2
	c.CommitTimeout = min(50*time.Millisecond, g.cfg.ElectionTimeout/10)
	c.MaxAppendEntries = maxAppendEntries
	c.SnapshotInterval = 365 * 24 * time.Hour
	c.SnapshotThreshold = 1 << 62
	c.TrailingLogs = trailingLeast
	c.ShutdownOnRemove = false // the node can be added again
	c.NotifyCh = notify
	c.Logger = newRaftLogger(g.log)
	c.NoLegacyTelemetry = true
	return c
}

// electSolo makes a node without others elect itself at once. Changing the time-out makes Raft look at its
// clock.
func (g *Group) electSolo() {
	c := g.config()
	if len(c.Servers) != 1 || c.Servers[0].ID != g.id {
		return
	}
	rc := g.raft.ReloadableConfig()
	rc.HeartbeatTimeout -= time.Millisecond
	if err := g.raft.ReloadConfig(rc); err != nil {
		g.log.Debug("the election of a single node is not hurried", "error", err)
	}
}
