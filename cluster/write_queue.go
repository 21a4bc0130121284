package cluster

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
)

var _ store.Store = (*Group)(nil)

// ticket is a batch that waits for a decision. Its state says which goroutine may use the batch: the one that
// has set it to running, or to done.
type ticket struct {
	batch   *store.Batch
	run     func(*engine.Tx) // run this instead of the batch's requests, if not nil
	arrived time.Time
	before  int  // length of batch.Out before the batch's own replies
	ran     int  // how many requests were run
	slow    bool // a read that may take long, so it runs beside the proposer
	atomic  bool // a script or transaction, which runs to its end however long it takes
	relayed bool // another node has sent it, so it is not forwarded again
	alone   bool // forward only the first request
	effects bool // it may have changed something; set before the state is pending

	onAnyShard bool // run changes no policy, so it does not need the first shard

	scripted bool // it is atomic, or some of its requests are
	shard    int  // the other shard that it is sent to; 0: this one

	revision uint64 // of the configuration, on the node of another shard that has sent it

	// See forward_olderleader.go. IDs of the node that it was last sent to with the mark, and of one that has refused that.
	markedFor, olderNode string

	state atomic.Int32

	// See write_deadline.go.
	decider atomic.Pointer[decider]   // nil: none yet
	excused atomic.Pointer[time.Time] // the last progress of earlier deciders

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
	queued  = int32(iota) // waits to be run or sent to the leader
	running               // a goroutine works on the batch
	pending               // was run or sent, and waits for its outcome
	done
)

// claim starts work on a queued ticket. It fails if the time for a decision is over.
func (t *ticket) claim() bool { return t.state.CompareAndSwap(queued, running) }

// undo puts a ticket back into the queue that was run, but certainly not applied. It fails if the time for a
// decision is over.
func (t *ticket) undo() bool {
	if t.state.Load() != running && !t.state.CompareAndSwap(pending, running) {
		return false
	}
	t.batch.Out = t.batch.Out[:t.before]
	t.effects = false
	t.state.Store(queued)
	return true
}

// Reasons that a client may read.
var (
	whyTime      = store.CauseOther.Reason("the time for a decision is over")
	whyCommit    = store.CauseOther.Reason("it was not confirmed by a majority in time")
	whyLost      = store.CauseOther.Reason("the leader was lost before it had answered")
	whyBusy      = store.CauseOther.Reason("too much waits for a decision")
	whyTooLarge  = store.CauseOther.Reason("it is too large to be sent to the leader: ask the leader itself")
	whyLongReply = store.CauseOther.Reason("it was run, but the reply has more than 64 MiB: ask for less at a time")
	whyPanic     = store.CauseOther.Reason("the command has failed: this is a fault of the program")
	whyDeposed   = store.CauseDeposed.Reason("")
	whyStopped   = store.CauseStopping.Reason("")
	whyFailed    = store.CauseFailed.Reason("")
	whyForwarded = store.CauseNotLeader.Reason("")

	noReason store.Reason
)

// completeTicket ends a ticket that is in state from. It returns false if it no longer is.
func (g *Group) completeTicket(t *ticket, from int32, o store.Outcome, why store.Reason) bool {
	if !t.state.CompareAndSwap(from, done) {
		return false
	}
	g.finish(t, o, why)
	return true
}

// finish delivers the outcome of a ticket that the caller has set to done.
func (g *Group) finish(t *ticket, o store.Outcome, why store.Reason) {
	b := t.batch
	b.Outcome = o
	b.SetReason(why)
	switch o {
	case store.Decided:
		b.Requests = b.Requests[:t.ran]
	case store.NotApplied:
		if why.Cause != store.CauseMoved {
			g.count.add(&g.count.NotApplied, 1)
		} else if !t.relayed {
			g.shards.Hint(why.Slots) // before Done, because the router then retries with the map
		}
	case store.Unknown:
		g.count.add(&g.count.Indeterminate, 1)
	}
	if o != store.Decided {
		b.Out = b.Out[:t.before]
	}
	t.batch = nil
	b.Done(b)
}

// giveUp ends a pending ticket whose outcome is unknown. If it has changed nothing, nothing can have been
// applied.
func (g *Group) giveUp(t *ticket, why store.Reason) bool {
	if !t.state.CompareAndSwap(pending, done) { // before effects is read: a retry clears it and sets it again
		return false
	}
	o := store.NotApplied
	if t.effects {
		o = store.Unknown
	}
	g.finish(t, o, why)
	return true
}

const (
	// electionsWaited is how many election time-outs commands wait for a leader. An election takes about two.
	electionsWaited = 5

	maxWaiting = 1 << 20 // batches: each is a connection's only one
)

// Run accepts a batch. It returns false and calls b.Done later: when the batch is decided, when it cannot be
// decided, or when its leader has made no progress for DecisionTimeout. It returns true for stale denials.
func (g *Group) Run(b *store.Batch) bool {
	if g.denials.answer(b, 0) {
		return true
	}
	g.enter(g.newTicket(b))
	return false
}

// Enqueue is Run for one of several batches that have arrived together. It does not wake the proposer, which would begin
// an entry with the first of them. StartCommit must follow the last.
func (g *Group) Enqueue(b *store.Batch) bool {
	if g.denials.answer(b, 0) {
		return true
	}
	g.enqueue(g.newTicket(b))
	return false
}

// StartCommit wakes the proposer for the batches of Enqueue. It reports whether their entry begins now, and no later
// batch could be answered before that is committed. The caller then loses nothing by waiting for it.
func (g *Group) StartCommit() (exclusive bool) {
	leads, idle := g.term.Load() != 0, !g.progress.inRound()
	g.wakeProposer()
	return leads && idle && g.denials == nil
}

func (g *Group) newTicket(b *store.Batch) *ticket {
	t := &ticket{batch: b, arrived: time.Now(), before: len(b.Out), slow: g.isSlow(b), atomic: b.Atomic, scripted: hasAtomic(b), size: len(b.Requests)}
	if t.scripted {
		t.script = scriptHash(b)
	}
	return t
}

// enter decides a ticket here, sends it to the leader, or keeps it until there is a leader.
func (g *Group) enter(t *ticket) {
	if g.enqueue(t) {
		g.wakeProposer()
	}
}

// enqueue is enter without waking the proposer. It reports whether the ticket waits on this node.
func (g *Group) enqueue(t *ticket) (waits bool) {
	_, excluded := g.Excluded()
	g.mu.Lock()
	r, refused := g.route, noReason
	switch {
	case g.failure() != nil:
		refused = whyFailed
	case g.closing:
		refused = whyStopped
	case excluded != "":
		refused = store.CauseOther.Reason(excluded)
	case len(g.waiting) >= maxWaiting:
		refused = whyBusy
	case t.relayed && !g.mayLead(r):
		// Two nodes that both believe the other one leads would send it back and forth.
		refused = whyForwarded
	case r == route{} && time.Since(g.leaderless) > electionsWaited*g.cfg.ElectionTimeout:
		// This is more than an election. The client gets an answer before its own time-out.
		refused = store.CauseOther.Reason(g.whyNoLeader())
	case r.peer == "":
		t.waitFor(&g.deadlines.self)
		g.waiting = append(g.waiting, t)
	}
	g.mu.Unlock()
	if refused != noReason {
		g.completeTicket(t, queued, store.NotApplied, refused)
		return false
	}
	g.deadlines.add(t)
	if r.peer != "" {
		g.forwardToLeader(t, r)
	}
	return r.peer == ""
}

func (g *Group) wakeProposer() { signal(g.work) }

// dispatch passes waiting tickets to the leader, if there is one. Those of other nodes go back to them unless it is
// this node.
func (g *Group) dispatch() {
	g.mu.Lock()
	r := g.route
	var leaving []*ticket
	if !g.mayLead(r) {
		g.waiting = slices.DeleteFunc(g.waiting, func(t *ticket) bool {
			leaves := t.relayed || r.peer != ""
			if leaves {
				leaving = append(leaving, t)
			}
			return leaves
		})
	}
	g.mu.Unlock()
	g.wakeProposer()
	for _, t := range leaving {
		if t.relayed {
			g.completeTicket(t, queued, store.NotApplied, whyForwarded)
		} else {
			g.forwardToLeader(t, r)
		}
	}
}

// retry keeps a ticket that was certainly not applied by way of the route tried, until there is another route or a
// pause is over. Its deadline still holds.
func (g *Group) retry(t *ticket, tried route) {
	if t.shard != 0 {
		g.retryShard(t)
		return
	}
	g.mu.Lock()
	g.waiting = append(g.waiting, t)
	changed := g.route != tried
	if !changed && !g.retrying && g.ctx.Err() == nil {
		g.retrying = true
		time.AfterFunc(leadPause, func() {
			g.mu.Lock()
			g.retrying = false
			g.mu.Unlock()
			g.dispatch()
		})
	}
	g.mu.Unlock()
	if changed {
		g.dispatch()
	}
}

// takeWaiting appends all waiting tickets to into.
func (g *Group) takeWaiting(into []*ticket) []*ticket {
	g.mu.Lock()
	defer g.mu.Unlock()
	into = append(into, g.waiting...)
	clear(g.waiting)
	g.waiting = g.waiting[:0]
	return into
}

// putBack puts tickets at the front of the queue.
func (g *Group) putBack(ts []*ticket) {
	if len(ts) == 0 {
		return
	}
	g.mu.Lock()
	g.waiting = slices.Concat(ts, g.waiting)
	g.mu.Unlock()
	g.wakeProposer()
}
