package cluster

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
)

var _ store.Store = (*Group)(nil)

// pendingBatch tracks a batch from its submission to its outcome. The state field acts as a lock: only the
// goroutine that set it to stateRunning or stateDone may access batch.
type pendingBatch struct {
	batch          *store.Batch
	run            func(*engine.Tx) // run this instead of the batch's requests, if not nil
	arrived        time.Time
	outStart       int  // length of batch.Out before the batch's own replies
	ran            int  // how many requests were run
	slow           bool // a slow read, which runs concurrently with the proposer
	atomic         bool // copy of batch.Atomic: the whole batch is one script or transaction, and always runs to its end
	relayed        bool // forwarded by another node, so it must not be forwarded again
	firstOnly      bool // forward only the first request
	mayHaveWritten bool // the batch may have changed the state; set before entering stateInFlight

	onAnyShard bool // pb.run changes no policy, so it may run on any shard instead of only the first

	scripted bool // the batch is or contains a script or transaction
	shard    int  // ID of the destination shard; 0 for the local shard

	revision uint64 // the sender's configuration revision, if the batch came from another shard

	state atomic.Int32

	// Timeout tracking; see write_deadline.go.
	monitor         atomic.Pointer[leaderMonitor] // the leader that the batch is waiting for; nil if none yet
	earlierProgress atomic.Pointer[time.Time]     // the latest progress of leaders that the batch waited for earlier

	// Inputs of the scheduler (write_fairness.go). Unlike batch, these fields may be read without calling tryClaim.
	size   int    // number of requests
	script uint64 // hash of the batch's first script, or 0
	// Scheduler state, used only by the proposer's goroutine.
	arrival uint64 // arrival sequence number, from 1; 0 until the scheduler sees the batch
	work    int64  // estimated cost, in commands
	lane    lane
}

// States of a pendingBatch.
const (
	stateQueued   = int32(iota) // waits to be run or sent to the leader
	stateRunning                // a goroutine works on the batch
	stateInFlight               // was run or sent, and waits for its outcome
	stateDone
)

// tryClaim moves a queued batch to stateRunning, giving the caller exclusive access. It returns false if the batch
// is no longer queued, as after a timeout.
func (pb *pendingBatch) tryClaim() bool { return pb.state.CompareAndSwap(stateQueued, stateRunning) }

// resetToQueued discards the replies of a batch that definitely was not applied, and moves it back to stateQueued.
// It returns false if the batch has timed out.
func (pb *pendingBatch) resetToQueued() bool {
	if pb.state.Load() != stateRunning && !pb.state.CompareAndSwap(stateInFlight, stateRunning) {
		return false
	}
	pb.batch.Out = pb.batch.Out[:pb.outStart]
	pb.mayHaveWritten = false
	pb.state.Store(stateQueued)
	return true
}

// Reasons for a failed batch, which appear in error replies to clients.
var (
	reasonTimeout       = store.CauseOther.Reason("the request timed out in the queue")
	reasonCommitTimeout = store.CauseOther.Reason("the request was not confirmed by a majority in time")
	reasonLeaderLost    = store.CauseOther.Reason("the leader was lost before it had answered")
	reasonQueueFull     = store.CauseOther.Reason("the request queue is full")
	reasonTooLarge      = store.CauseOther.Reason("the request is too large to forward: send it directly to the leader")
	reasonReplyTooLarge = store.CauseOther.Reason("the request was executed, but the reply has more than 64 MiB: split it into smaller requests")
	reasonPanic         = store.CauseOther.Reason("the command has failed: this is a bug in stint")
	reasonDeposed       = store.CauseDeposed.Reason("")
	reasonStopping      = store.CauseStopping.Reason("")
	reasonFailed        = store.CauseFailed.Reason("")
	reasonNotLeader     = store.CauseNotLeader.Reason("")

	noReason store.Reason
)

// completeBatch moves a batch to stateDone and delivers its outcome. The argument from is the expected current
// state. In any other state, completeBatch does nothing and returns false.
func (g *Group) completeBatch(pb *pendingBatch, from int32, o store.Outcome, reason store.Reason) bool {
	if !pb.state.CompareAndSwap(from, stateDone) {
		return false
	}
	g.deliverOutcome(pb, o, reason)
	return true
}

// deliverOutcome stores the outcome in the batch and calls its Done callback. The caller must have set stateDone.
func (g *Group) deliverOutcome(pb *pendingBatch, o store.Outcome, reason store.Reason) {
	b := pb.batch
	b.Outcome = o
	b.SetReason(reason)
	switch o {
	case store.Decided:
		b.Requests = b.Requests[:pb.ran]
	case store.NotApplied:
		if reason.Cause != store.CauseMoved {
			g.count.add(&g.count.NotApplied, 1)
		} else if !pb.relayed {
			g.shards.Hint(reason.Slots) // update the shard map first, because the router retries once Done is called
		}
	case store.Unknown:
		g.count.add(&g.count.Indeterminate, 1)
	}
	if o != store.Decided {
		b.Out = b.Out[:pb.outStart]
	}
	pb.batch = nil
	b.Done(b)
}

// abandonBatch stops waiting for an in-flight batch. The outcome is Unknown if the batch may have written, and
// NotApplied otherwise.
func (g *Group) abandonBatch(pb *pendingBatch, reason store.Reason) bool {
	if !pb.state.CompareAndSwap(stateInFlight, stateDone) { // take ownership before reading mayHaveWritten, which a concurrent retry modifies
		return false
	}
	o := store.NotApplied
	if pb.mayHaveWritten {
		o = store.Unknown
	}
	g.deliverOutcome(pb, o, reason)
	return true
}

const (
	// leaderWaitTimeouts is how long a node keeps queueing batches without a leader, in election timeouts. An
	// election takes about two.
	leaderWaitTimeouts = 5

	maxWaiting = 1 << 20 // maximum queued batches; backpressure already limits each connection to one
)

// Run submits a batch. It normally returns false, and calls b.Done once the batch is decided, has failed, or has
// timed out because the leader made no progress for DecisionTimeout. It returns true, without calling b.Done, if
// the batch was denied immediately; see Config.StaleDenials.
func (g *Group) Run(b *store.Batch) bool {
	if g.denials.tryDeny(b, 0) {
		return true
	}
	g.submitBatch(g.newPendingBatch(b))
	return false
}

// Enqueue is like Run, but does not wake the proposer, so that batches that arrive together can share one group
// commit. The caller must call StartCommit after the last batch.
func (g *Group) Enqueue(b *store.Batch) bool {
	if g.denials.tryDeny(b, 0) {
		return true
	}
	g.enqueue(g.newPendingBatch(b))
	return false
}

// StartCommit wakes the proposer after calls to Enqueue. It returns true if the commit starts immediately and no
// later batch could get a reply before it finishes. The caller can then block on the commit without delaying other
// work.
func (g *Group) StartCommit() (exclusive bool) {
	leads, idle := g.term.Load() != 0, !g.progress.inRound()
	g.wakeProposer()
	return leads && idle && g.denials == nil
}

func (g *Group) newPendingBatch(b *store.Batch) *pendingBatch {
	pb := &pendingBatch{batch: b, arrived: time.Now(), outStart: len(b.Out), slow: g.isSlowRead(b), atomic: b.Atomic, scripted: hasAtomic(b), size: len(b.Requests)}
	if pb.scripted {
		pb.script = scriptHash(b)
	}
	return pb
}

// submitBatch queues a batch for the local proposer, forwards it to the leader, or holds it until a leader is
// known.
func (g *Group) submitBatch(pb *pendingBatch) {
	if g.enqueue(pb) {
		g.wakeProposer()
	}
}

// enqueue is like submitBatch, but does not wake the proposer. It reports whether the batch was queued on this
// node.
func (g *Group) enqueue(pb *pendingBatch) (waits bool) {
	_, excluded := g.Excluded()
	g.mu.Lock()
	r, rejection := g.route, noReason
	switch {
	case g.failure() != nil:
		rejection = reasonFailed
	case g.closing:
		rejection = reasonStopping
	case excluded != "":
		rejection = store.CauseOther.Reason(excluded)
	case len(g.waiting) >= maxWaiting:
		rejection = reasonQueueFull
	case pb.relayed && !g.isLeadingOrElected(r):
		// Never forward twice: two nodes that each consider the other the leader would bounce the batch between
		// them.
		rejection = reasonNotLeader
	case r == leaderRoute{} && time.Since(g.leaderlessSince) > leaderWaitTimeouts*g.cfg.ElectionTimeout:
		// The outage has lasted longer than an election. Fail fast, so that the client gets a reply before its own
		// timeout.
		rejection = store.CauseOther.Reason(g.noLeaderReason())
	case g.reachability.isUnreachable(r):
		// A forwarded batch would wait for the decision timeout, and then have an unknown outcome.
		rejection = store.CauseOther.Reason(unreachableLeaderReason(r))
	case r.peer == "":
		pb.setMonitor(&g.deadlines.self)
		g.waiting = append(g.waiting, pb)
	}
	g.mu.Unlock()
	if rejection != noReason {
		g.completeBatch(pb, stateQueued, store.NotApplied, rejection)
		return false
	}
	g.deadlines.add(pb)
	if r.peer != "" {
		g.forwardToLeader(pb, r)
	}
	return r.peer == ""
}

func (g *Group) wakeProposer() { signal(g.work) }

// dispatchWaiting passes the queued batches to the leader, if one is known. If this node is not the leader, batches
// that other nodes forwarded here are rejected, so that their senders retry.
func (g *Group) dispatchWaiting() {
	g.mu.Lock()
	r := g.route
	var leaving []*pendingBatch
	if !g.isLeadingOrElected(r) {
		g.waiting = slices.DeleteFunc(g.waiting, func(pb *pendingBatch) bool {
			leaves := pb.relayed || r.peer != ""
			if leaves {
				leaving = append(leaving, pb)
			}
			return leaves
		})
	}
	g.mu.Unlock()
	g.wakeProposer()
	for _, pb := range leaving {
		if pb.relayed {
			g.completeBatch(pb, stateQueued, store.NotApplied, reasonNotLeader)
		} else {
			g.forwardToLeader(pb, r)
		}
	}
}

// retryBatch requeues a batch that definitely was not applied. The batch is dispatched again after retryPause, or
// sooner if the leader's route has changed from the one tried. Its timeout keeps running.
func (g *Group) retryBatch(pb *pendingBatch, tried leaderRoute) {
	if pb.shard != 0 {
		g.retryShardBatch(pb)
		return
	}
	g.mu.Lock()
	g.waiting = append(g.waiting, pb)
	changed := g.route != tried
	if !changed && !g.retrying && g.ctx.Err() == nil {
		g.retrying = true
		time.AfterFunc(retryPause, func() {
			g.mu.Lock()
			g.retrying = false
			g.mu.Unlock()
			g.dispatchWaiting()
		})
	}
	g.mu.Unlock()
	if changed {
		g.dispatchWaiting()
	}
}

// takeWaiting empties the queue. It appends the queued batches to the given slice and returns the result.
func (g *Group) takeWaiting(into []*pendingBatch) []*pendingBatch {
	g.mu.Lock()
	defer g.mu.Unlock()
	into = append(into, g.waiting...)
	clear(g.waiting)
	g.waiting = g.waiting[:0]
	return into
}

// requeueAtFront puts batches back at the front of the queue, and wakes the proposer.
func (g *Group) requeueAtFront(batches []*pendingBatch) {
	if len(batches) == 0 {
		return
	}
	g.mu.Lock()
	g.waiting = slices.Concat(batches, g.waiting)
	g.mu.Unlock()
	g.wakeProposer()
}
