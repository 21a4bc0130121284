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
	// EditShard runs edit on the leader's proposer, and returns when the result is committed. The edit is not
	// started if ctx is done, so a goroutine from one leader term never acts in the next.
	EditShard(ctx context.Context, edit Editor) error
	// TrackWrites makes the proposer call f with each written key, until this node loses the leadership or f is
	// replaced. A nil f stops the tracking.
	TrackWrites(ctx context.Context, f func(db uint8, key []byte)) error
	// NoteLoss records lost usage as a gap in the usage history. It returns once the gap is committed. If the shard
	// must first verify its slots, the loss is saved and becomes a gap later.
	NoteLoss(ctx context.Context, loss gap.Loss) error
	// ConfirmLead confirms this node's leadership with a quorum. A nil result means that the node was the leader at
	// some time during the call.
	ConfirmLead(ctx context.Context) error
	// OpenSnapshot takes a snapshot with everything that the group has acknowledged, and returns it with its size in bytes.
	OpenSnapshot() (io.ReadCloser, int64, error)

	Term() uint64     // the Raft term in which this node serves as leader, or 0
	Leader() Leader   // the leader of this Raft group
	LeaderNow() int64 // the clock used for decisions, unix ns; valid only on a current or former leader
	Now() int64       // an estimate of LeaderNow, valid on any node

	Ready() bool   // this node takes part in Raft
	Closing() bool // this node is shutting down
	Status() store.ClusterStatus

	// Peers returns the transport to other shards, or nil if this group cannot become a shard.
	Peers() Transport
	// Reach is a test hook that is called at each step of a slot move. Fault tests use it to pause the move there.
	Reach(step string)
}

// Transport sends an RPC to the node at addr. The argument to is the expected Raft ID, or empty to accept any node.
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
	Scripts *state.ScriptEdit // changes to the loaded scripts, committed in the same entry
}

// Config holds a Coordinator's dependencies and settings. It is immutable.
type Config struct {
	Self      state.Server // the Raft ID and address of this node
	State     *state.State
	Keyspace  *engine.Keyspace
	Logger    *slog.Logger
	CrossSlot func() string   // describes a recent script or transaction on several slots, or returns ""
	Users     func() []string // returns digests of the ACL users, or nil if unknown; see cluster.Peers.Users

	ElectionTimeout time.Duration
	DecisionTimeout time.Duration
	DownAfter       time.Duration // time without a leader after which a shard counts as down and callers stop waiting

	EntryBytes    int // the usual size of a full log entry
	MaxEntryBytes int // size limit for a value that moves to another shard

	Bugs seeded.Switch
}

// retryDelay is the time between two attempts while an election or a move is awaited.
const retryDelay = 20 * time.Millisecond

// Coordinator runs the sharding logic on one node. It is safe for concurrent use.
type Coordinator struct {
	host  Host
	cfg   Config
	state *state.State
	log   *slog.Logger

	ctx     context.Context // ends when the node stops or fails
	wg      sync.WaitGroup  // tracks the poller and export goroutines
	spawnMu sync.Mutex      // guards stopped
	stopped bool            // Wait was called, so wg must not grow

	leadership atomic.Pointer[context.Context] // the context of the latest call of Lead; nil before the first

	peers   peers
	mover   mover
	exports sync.Map // maps a backup's token to its *snapshotExport

	// These locks are channels, so that a context can cancel the wait.
	pullLock  chan struct{} // held while the catalog is copied
	adminLock chan struct{} // held while an operator changes the shards; guards watcher
	watcher   rebalanceWatcher

	wiped atomic.Pointer[wipeEvidence] // set once an RPC has addressed this node as a shard although it has no shard state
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

// Start begins polling the other shards. It publishes the first routing map before it returns, so that a restarted
// shard never handles a batch as if the cluster were unsharded.
func (co *Coordinator) Start() {
	co.peers.syncWithCatalog()
	co.spawn(co.supervisePollers)
}

// Lead runs the leader's background loops until ctx is done. The caller cancels ctx when this node loses the
// leadership.
func (co *Coordinator) Lead(ctx context.Context) {
	co.leadership.Store(&ctx)
	var moving sync.WaitGroup
	moving.Go(func() { co.moveLoop(ctx) })
	co.reconcile(ctx)
	moving.Wait()
}

// transferContext returns the context in which the leader receives and commits a transfer. It has no deadline, and
// ends with the leadership; see transferWithLeader.
func (co *Coordinator) transferContext() (context.Context, error) {
	ctx := co.leadership.Load()
	if ctx == nil || (*ctx).Err() != nil {
		return nil, rpc.ErrNoLeader
	}
	return *ctx, nil
}

// Wait waits for the pollers and exports. The context of New must have ended.
func (co *Coordinator) Wait() {
	co.spawnMu.Lock()
	co.stopped = true
	co.spawnMu.Unlock()
	co.wg.Wait()
}

// spawn runs f on a goroutine tracked by co.wg. Once Wait has been called, spawn does nothing and returns false.
func (co *Coordinator) spawn(f func()) (started bool) {
	co.spawnMu.Lock()
	defer co.spawnMu.Unlock()
	started = !co.stopped
	if started {
		co.wg.Go(f)
	}
	return started
}

// lockAdmin serializes operators' changes to the shard list and the rebalance plan. It succeeds only on the first
// shard's leader.
func (co *Coordinator) lockAdmin(ctx context.Context) (release func(), err error) {
	select {
	case co.adminLock <- struct{}{}:
	case <-ctx.Done():
		return nil, rpc.Errorf("%s", store.CauseShardsBusy.Reason(""))
	}
	if err = co.host.ConfirmLead(ctx); err == nil && !co.state.Shard().First() {
		err = rpc.ErrNoLeader // the caller's view is stale: this is not the first shard
	}
	if err != nil {
		<-co.adminLock
		return nil, err
	}
	return func() { <-co.adminLock }, nil
}

// sleep waits for d. It returns false if ctx is done first.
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
