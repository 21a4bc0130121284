package cluster

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/failover"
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

	clusterID      atomic.Pointer[string] // empty: none yet
	bootstrapLevel int                    // format level that all founders of a new cluster know; 0: another node founded it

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
	term            atomic.Uint64 // the term in which this node decides; 0: it does not
	mu              sync.Mutex    // for the next five
	closing         bool
	route           leaderRoute
	leaderlessSince time.Time // since when no leader is known; unused while there is one
	waiting         []*pendingBatch
	retrying        bool                   // a timer will call dispatch
	work            chan struct{}          // something waits for the proposer
	proposals       chan proposal          // the same, for entries that do not come from a batch
	pauses          chan (<-chan struct{}) // see pauseProposer
	changes         chan struct{}          // see Changes
	deadlines       deadlines
	denials         *staleDenials // nil: the option is off

	warnedOfOlderLeader atomic.Bool
	slowRead            chan struct{} // holds a value while a slow read runs

	clock clusterClock

	// The other nodes.
	acks            *ackTracker
	failover        *failover.Detector
	progress        leaderProgress
	inbox           inbox
	divergence      divergenceGuard
	removal         removalWatch
	reconciler      reconciler
	stoppedPeers    stoppedPeerTracker
	dropped         recoveryWatch
	splitBrain      splitbrain.Detector
	stopping        atomic.Bool // see HandOver
	restoreWait     restoreWait
	caughtUp        atomic.Bool                 // see noteProgress
	changing        chan struct{}               // a lock, held while the leader waits for a change of the membership
	lastReportReply atomic.Pointer[leaderReply] // nil: none yet
	discoveredAddrs sync.Map                    // raft.ServerID to string: addresses that rediscoverPeers has found, and that may be newer than the configuration
	statsTimedOut   sync.Map                    // raft.ServerID to time.Time: when AskNodes last waited for a node in vain
	problem         atomic.Pointer[string]      // what is wrong between this node and its cluster; nil: nothing known
	clusterAddr     atomic.Pointer[string]      // see SetClusterAddr

	// The other shards.
	siblings Calls // to their nodes; nil: this cluster can be no shard
	shards   *shard.Coordinator
	steps    chan shardStep // from the coordinator to the proposer

	freeze   sync.Mutex // held while the keyspace is frozen; the apply lock is taken under it
	snapshot snapshotState
	hash     stateHash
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
