package shard

import (
	"context"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/cluster/internal/rpc"
	"github.com/stint-dev/stint/cluster/internal/seeded"
	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/gap"
	"github.com/stint-dev/stint/engine/store"
)

// Host is the Raft group of the coordinator's node. Its methods are safe for concurrent use.
type Host interface {
	// EditShard runs edit on the leader's proposer, and returns when its result is committed. An edit whose ctx has ended
	// is not begun, so a goroutine of one leadership never acts in the next.
	EditShard(ctx context.Context, edit Editor) error
	// TrackWrites has the proposer call f with each key that it writes, until the leadership ends or f is replaced. f may be nil.
	TrackWrites(ctx context.Context, f func(db uint8, key []byte)) error
	// NoteLoss returns when the leader has stored the gap of a loss, or has noted it for after an upgrade.
	NoteLoss(ctx context.Context, loss gap.Loss) error
	// ConfirmLead returns nil if this node was the leader at some time during the call.
	ConfirmLead(ctx context.Context) error
	// OpenSnapshot takes a snapshot with everything that the group has acknowledged, and returns it with its size in bytes.
	OpenSnapshot() (io.ReadCloser, int64, error)

	Term() uint64     // in which this node decides; 0: it does not
	Leader() Leader   // of this group
	LeaderNow() int64 // the time of decisions, unix ns; only on a node that leads or has led
	Now() int64       // an estimate of that time on any node

	Ready() bool   // this node takes part in Raft
	Closing() bool // it has begun to shut down
	Status() store.ClusterStatus

	// Peers returns the transport to other shards, or nil if this group can be no shard.
	Peers() Transport
	// Reach marks a step of a slot move, at which fault tests can stop the caller.
	Reach(step string)
}

// Transport calls the node with the Raft ID to, or any node if that is empty, at addr.
type Transport interface {
	Call(ctx context.Context, addr, to string, kind uint8, payload []byte) ([]byte, error)
}

// Editor returns the change to commit, or nil for none. It runs on the proposer while no entry is in flight, so s is the
// committed state and cannot change before the edit applies. s is nil without shards.
type Editor func(s *state.Shard, next Entry) (*state.ShardEdit, error)

// Entry describes the log entry that an Editor fills.
type Entry struct {
	Term    uint64
	Time    int64             // unix ns
	Scripts *state.ScriptEdit // committed with the edit
}

// Config is what a Coordinator needs of its node and never changes.
type Config struct {
	Self      state.Server // the Raft ID and address of this node
	State     *state.State
	Keyspace  *engine.Keyspace
	Logger    *slog.Logger
	CrossSlot func() string   // describes a recent script or transaction on several slots, or returns ""
	Users     func() []string // see cluster.Peers.Users; it returns nil if they are not known

	ElectionTimeout time.Duration
	DecisionTimeout time.Duration
	DownAfter       time.Duration // a shard without a leader for so long is down, and callers stop waiting for it

	EntryBytes    int // the usual size of a full log entry
	MaxEntryBytes int // the largest value that can move

	Bugs seeded.Switch
}

// retryDelay is the time between two attempts while an election or a move is awaited.
const retryDelay = 20 * time.Millisecond

// Coordinator is one node's part in sharding. It is safe for concurrent use.
type Coordinator struct {
	host  Host
	cfg   Config
	state *state.State
	log   *slog.Logger

	ctx     context.Context // ends when the node stops or fails
	wg      sync.WaitGroup  // pollers and exports
	spawnMu sync.Mutex      // for stopped
	stopped bool            // Wait was called, so wg must not grow

	peers   peers
	mover   mover
	exports sync.Map // token to *export: snapshots that are open for backups

	// These two are semaphores, so that a wait for them can end with its context.
	pullLock  chan struct{} // held while the catalog is copied
	adminLock chan struct{} // held while an operator changes the shards; it protects operator
	watcher   rebalanceWatcher

	wiped atomic.Pointer[wipeEvidence] // nil: no other shard has taken this node for one while it was none
}

// New returns a coordinator that works until ctx ends. It calls no method of host and starts no goroutine.
func New(ctx context.Context, host Host, cfg Config) *Coordinator {
	co := &Coordinator{
		host: host, cfg: cfg, state: cfg.State, log: cfg.Logger, ctx: ctx,
		mover: mover{moveLock: make(chan struct{}, 1)}, pullLock: make(chan struct{}, 1), adminLock: make(chan struct{}, 1),
	}
	co.peers = peers{co: co, changed: make(chan struct{}, 1), byID: map[int]*peer{}}
	return co
}

// Start begins to poll the other shards. It publishes the first routing map before it returns, so that no batch of a
// restarted shard is taken for one of an unsharded cluster.
func (co *Coordinator) Start() {
	co.peers.syncWithCatalog()
	co.spawn(co.supervisePollers)
}

// Lead runs the loops of a leader, and returns when ctx, which is that of one leadership, has ended.
func (co *Coordinator) Lead(ctx context.Context) {
	var moving sync.WaitGroup
	moving.Go(func() { co.moveLoop(ctx) })
	co.reconcile(ctx)
	moving.Wait()
}

// Wait waits for the pollers and exports. The context of New must have ended.
func (co *Coordinator) Wait() {
	co.spawnMu.Lock()
	co.stopped = true
	co.spawnMu.Unlock()
	co.wg.Wait()
}

// spawn runs f on a goroutine that Wait waits for, unless Wait was called.
func (co *Coordinator) spawn(f func()) (started bool) {
	co.spawnMu.Lock()
	defer co.spawnMu.Unlock()
	started = !co.stopped
	if started {
		co.wg.Go(f)
	}
	return started
}

// lockAdmin serializes changes of the list of shards and of the plan. It succeeds only on the first shard's leader.
func (co *Coordinator) lockAdmin(ctx context.Context) (release func(), err error) {
	select {
	case co.adminLock <- struct{}{}:
	case <-ctx.Done():
		return nil, rpc.Errorf("%s", store.CauseShardsBusy.Reason(""))
	}
	if err = co.host.ConfirmLead(ctx); err == nil && !co.state.Shard().First() {
		err = rpc.ErrNoLeader // the caller has not heard yet that this is not the first shard
	}
	if err != nil {
		<-co.adminLock
		return nil, err
	}
	return func() { <-co.adminLock }, nil
}

// sleep waits for d, and reports whether ctx still runs.
func sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-timer.C:
		return true
	}
}

// signal wakes the receiver of c, which has a buffer of one. Signals coalesce.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
