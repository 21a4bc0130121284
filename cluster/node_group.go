package cluster

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/failover"
	"github.com/stint-dev/stint/cluster/internal/pacing"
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

	state      *state.State // the replicated state machine; its mutex is called the apply lock
	disk       *watchedLog
	deferred   *deferredLog // wraps disk, and is the log store that Raft uses
	trans      *transport
	pacer      *pacing.Pacer
	calls      Calls                 // nil: this node has no Raft port
	acceptRaft func()                // makes the port accept connections for Raft; nil: there is no port
	drainCalls func(context.Context) // see port.Drain; nil: there is no port
	raft       *raft.Raft
	reloading  sync.Mutex    // see reloadRaftConfig
	ready      chan struct{} // closed once Raft has started and the raft field is set

	dialProbe func(ctx context.Context, addr, id string) ([]byte, error) // sends rpc.KindProbe on a new connection

	clusterID      atomic.Pointer[string] // empty until the node has joined a cluster
	bootstrapLevel int                    // highest format level that all initial members support; 0 unless this node bootstrapped the cluster

	// Lifecycle of the node's goroutines, which Close stops and waits for.
	ctx     context.Context // canceled by Close or a fail-stop
	cancel  context.CancelFunc
	joining sync.WaitGroup // the goroutine that looks for a cluster
	leads   sync.WaitGroup // watchLeader and the runLeaderLoop goroutines
	halted  chan struct{}  // closed when Raft has stopped
	wg      sync.WaitGroup // goroutines that run as long as Raft does
	readers sync.WaitGroup // slow reads, RPC handlers, and the leader's background tasks
	stopped chan struct{}  // closed when all goroutines have exited and the log is closed
	stopErr error          // the result of the shutdown; set before stopped is closed

	// See node_failstop.go.
	failStop
	restoring    chan struct{} // a lock, held while Raft restores an import
	transferring chan struct{} // a lock, held while Raft has a transfer of leadership, and for good once the node stops
	importing    atomic.Bool   // true while Raft restores an import

	// The route to the leader, and the queue of pending batches.
	term            atomic.Uint64 // the term in which this node is serving as leader, or 0
	mu              sync.Mutex    // guards the next five fields
	closing         bool
	route           leaderRoute
	leaderlessSince time.Time // when the last leader was lost; meaningless while a leader is known
	waiting         []*pendingBatch
	retrying        bool                   // a timer will call dispatchWaiting
	work            chan struct{}          // wakes the proposer when batches are waiting
	proposals       chan proposal          // the proposer's queue of entries other than client batches
	pauses          chan (<-chan struct{}) // see pauseProposer
	changes         chan struct{}          // see Changes
	deadlines       deadlines
	denials         *staleDenials // nil unless Config.StaleDenials is set

	slowRead chan struct{} // a semaphore that allows one slow read at a time

	clock clusterClock

	// Membership and peer tracking.
	acks            *ackTracker
	failover        *failover.Detector
	progress        leaderProgress
	reachability    leaderReachability
	waits           waitTracker
	elections       electionTimer
	inbox           inbox
	divergence      divergenceGuard
	removal         removalWatch
	reconciler      reconciler
	stoppedPeers    stoppedPeerTracker
	dropped         recoveryWatch
	splitBrain      splitbrain.Detector
	stopping        atomic.Bool // see HandOver
	restoreWait     restoreWait
	caughtUp        atomic.Bool                 // this node's log is up to date; see updateCaughtUp
	changing        chan struct{}               // a lock, held while the leader waits for a change of the membership
	lastReportReply atomic.Pointer[leaderReply] // nil before the leader's first reply, and after a failed report
	discoveredAddrs sync.Map                    // raft.ServerID to string: addresses found by rediscoverPeers, which override the Raft configuration
	statsTimedOut   sync.Map                    // raft.ServerID to time.Time: when a stats request to the node last timed out
	problem         atomic.Pointer[string]      // why this node cannot join or work with its cluster; nil if no problem is known
	clusterAddr     atomic.Pointer[string]      // see SetClusterAddr

	// Sharding.
	siblings Calls // sends RPCs to the nodes of other shards; nil if sharding is unavailable
	shards   *shard.Coordinator
	steps    chan shardStep // work that the shard coordinator passes to the proposer

	freeze   sync.Mutex // held while the keyspace is frozen for a snapshot or hash; acquired before the apply lock
	snapshot snapshotState
	hash     stateHash
}

// isReady reports whether Raft has started on this node.
func (g *Group) isReady() bool {
	select {
	case <-g.ready:
		return true
	default:
		return false
	}
}

// signal does a non-blocking send on a wakeup channel of capacity 1.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
