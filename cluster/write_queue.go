package cluster

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
)

var _ store.Store = (*Group)(nil)

// pendingBatch is a batch that waits for a decision. Its state says which goroutine may use the batch: the one that
// has set it to running, or to done.
type pendingBatch struct {
	batch          *store.Batch
	run            func(*engine.Tx) // run this instead of the batch's requests, if not nil
	arrived        time.Time
	outStart       int  // length of batch.Out before the batch's own replies
	ran            int  // how many requests were run
	slow           bool // a read that may take long, so it runs beside the proposer
	atomic         bool // a script or transaction, which runs to its end however long it takes
	relayed        bool // another node has sent it, so it is not forwarded again
	firstOnly      bool // forward only the first request
	mayHaveWritten bool // it may have changed something; set before the state is pending

	onAnyShard bool // run changes no policy, so it does not need the first shard

	scripted bool // it is atomic, or some of its requests are
	shard    int  // the other shard that it is sent to; 0: this one

	revision uint64 // of the configuration, on the node of another shard that has sent it

	// See forward_olderleader.go. IDs of the node that it was last sent to with the mark, and of one that has refused that.
	markedFor, olderNode string

	state atomic.Int32

	// See write_deadline.go.
	monitor         atomic.Pointer[leaderMonitor] // nil: none yet
	earlierProgress atomic.Pointer[time.Time]     // the last progress of earlier deciders

	// See write_fairness.go. Unlike the batch, the proposer may read them before it has claimed the ticket.
	size   int    // requests
	script uint64 // hash of its first script; 0: it has none
	// Only the proposer uses these.
	arrival uint64 // its number, from 1; 0: the proposer has not seen it yet
	work    int64  // estimated
	lane    lane
}

// States of a ticket.
const (
	stateQueued   = int32(iota) // waits to be run or sent to the leader
	stateRunning                // a goroutine works on the batch
	stateInFlight               // was run or sent, and waits for its outcome
	stateDone
)

// claim starts work on a queued ticket. It fails if the time for a decision is over.
func (pb *pendingBatch) claim() bool { return pb.state.CompareAndSwap(stateQueued, stateRunning) }

// resetToQueued puts a ticket back into the queue that was run, but certainly not applied. It fails if the time for a
// decision is over.
func (pb *pendingBatch) resetToQueued() bool {
	if pb.state.Load() != stateRunning && !pb.state.CompareAndSwap(stateInFlight, stateRunning) {
		return false
	}
	pb.batch.Out = pb.batch.Out[:pb.outStart]
	pb.mayHaveWritten = false
	pb.state.Store(stateQueued)
	return true
}

// Reasons that a client may read.
var (
	reasonTimeout       = store.CauseOther.Reason("the time for a decision is over")
	reasonCommitTimeout = store.CauseOther.Reason("it was not confirmed by a majority in time")
	reasonLeaderLost    = store.CauseOther.Reason("the leader was lost before it had answered")
	reasonQueueFull     = store.CauseOther.Reason("too much waits for a decision")
	reasonTooLarge      = store.CauseOther.Reason("it is too large to be sent to the leader: ask the leader itself")
	reasonReplyTooLarge = store.CauseOther.Reason("it was run, but the reply has more than 64 MiB: ask for less at a time")
	reasonPanic         = store.CauseOther.Reason("the command has failed: this is a fault of the program")
	reasonDeposed       = store.CauseDeposed.Reason("")
	reasonStopping      = store.CauseStopping.Reason("")
	reasonFailed        = store.CauseFailed.Reason("")
	reasonNotLeader     = store.CauseNotLeader.Reason("")

	noReason store.Reason
)

// completeBatch ends a ticket that is in state from. It returns false if it no longer is.
func (g *Group) completeBatch(pb *pendingBatch, from int32, o store.Outcome, reason store.Reason) bool {
	if !pb.state.CompareAndSwap(from, stateDone) {
		return false
	}
	g.deliverOutcome(pb, o, reason)
	return true
}

// deliverOutcome delivers the outcome of a ticket that the caller has set to done.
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
			g.shards.Hint(reason.Slots) // before Done, because the router then retries with the map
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

// abandonBatch ends a pending ticket whose outcome is unknown. If it has changed nothing, nothing can have been
// applied.
func (g *Group) abandonBatch(pb *pendingBatch, reason store.Reason) bool {
	if !pb.state.CompareAndSwap(stateInFlight, stateDone) { // before effects is read: a retry clears it and sets it again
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
	// leaderWaitTimeouts is how many election time-outs commands wait for a leader. An election takes about two.
	leaderWaitTimeouts = 5

	maxWaiting = 1 << 20 // batches: each is a connection's only one
)

// Run accepts a batch. It returns false and calls b.Done later: when the batch is decided, when it cannot be
// decided, or when its leader has made no progress for DecisionTimeout. It returns true for stale denials.
func (g *Group) Run(b *store.Batch) bool {
	if g.denials.tryDeny(b, 0) {
		return true
	}
	g.submitBatch(g.newPendingBatch(b))
	return false
}

// Enqueue is Run for one of several batches that have arrived together. It does not wake the proposer, which would begin
// an entry with the first of them. StartCommit must follow the last.
func (g *Group) Enqueue(b *store.Batch) bool {
	if g.denials.tryDeny(b, 0) {
		return true
	}
	g.enqueue(g.newPendingBatch(b))
	return false
}

// StartCommit wakes the proposer for the batches of Enqueue. It reports whether their entry begins now, and no later
// batch could be answered before that is committed. The caller then loses nothing by waiting for it.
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

// submitBatch decides a ticket here, sends it to the leader, or keeps it until there is a leader.
func (g *Group) submitBatch(pb *pendingBatch) {
	if g.enqueue(pb) {
		g.wakeProposer()
	}
}

// enqueue is enter without waking the proposer. It reports whether the ticket waits on this node.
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
		// Two nodes that both believe the other one leads would send it back and forth.
		rejection = reasonNotLeader
	case r == leaderRoute{} && time.Since(g.leaderlessSince) > leaderWaitTimeouts*g.cfg.ElectionTimeout:
		// This is more than an election. The client gets an answer before its own time-out.
		rejection = store.CauseOther.Reason(g.noLeaderReason())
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

// dispatchWaiting passes waiting tickets to the leader, if there is one. Those of other nodes go back to them unless it is
// this node.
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

// retryBatch keeps a ticket that was certainly not applied by way of the route tried, until there is another route or a
// pause is over. Its deadline still holds.
func (g *Group) retryBatch(pb *pendingBatch, tried leaderRoute) {
	if pb.shard != 0 {
		g.retryShard(pb)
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

// takeWaiting appends all waiting tickets to into.
func (g *Group) takeWaiting(into []*pendingBatch) []*pendingBatch {
	g.mu.Lock()
	defer g.mu.Unlock()
	into = append(into, g.waiting...)
	clear(g.waiting)
	g.waiting = g.waiting[:0]
	return into
}

// requeueAtFront puts tickets at the front of the queue.
func (g *Group) requeueAtFront(batches []*pendingBatch) {
	if len(batches) == 0 {
		return
	}
	g.mu.Lock()
	g.waiting = slices.Concat(batches, g.waiting)
	g.mu.Unlock()
	g.wakeProposer()
}
