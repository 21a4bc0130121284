package cluster

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/seeded"
	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/slot"
	"github.com/stint-dev/stint/engine/store"
)

// staleDenials answers batches of plain denials from the leader's applied state, on the caller's goroutine.
//
// It admits nothing and writes nothing, so admissions stay linearizable. The leader acknowledges a change only after it
// has applied it, so no denial is stale with respect to those. It can miss only the changes of a successor, and the
// lease bounds for how long.
//
// A connection has one batch at a time, and a batch is answered here as a whole or not at all. So no denial overtakes an
// earlier command of its connection.
type staleDenials struct {
	g      *Group
	lease  atomic.Pointer[leaderLease] // nil: none yet
	probes sync.Pool                   // of *denialProbe
	hints  denialHints
}

// leaderLease says that no later term than term had a leader at the time since. Followers promise nothing, and may elect one
// at any moment after it: the lease limits staleness, and does not prevent it.
type leaderLease struct {
	term  uint64
	since time.Time
}

// denialProbe is the memory for one batch.
type denialProbe struct {
	*engine.Probe
	slots []uint16 // of the first request
	owned []uint16 // memory for owns
}

// maxDenialArgs bounds a batch to about 0.1 ms of work, for which the next entry waits to be applied, and other calls
// wait on a follower's link. Deeper pipelines queue for the scheduler, where they cannot crowd out single checks.
const maxDenialArgs = 1024

// newStaleDenials returns nil without the option.
func newStaleDenials(g *Group) *staleDenials {
	if g.cfg.StaleDenials == nil {
		return nil
	}
	d := &staleDenials{g: g, hints: denialHints{start: time.Now()}}
	d.probes.New = func() any { return &denialProbe{Probe: g.cfg.Keyspace.NewProbe()} }
	return d
}

// tryDeny reports whether it has decided the batch. If not, the batch is unchanged and nothing was counted. revision is as
// in ticket.
func (d *staleDenials) tryDeny(b *store.Batch, revision uint64) bool {
	if d == nil {
		return false
	}
	// The term is set after the barrier, when the state has everything that earlier leaders acknowledged.
	term := d.g.term.Load()
	if term == 0 || !d.isEligible(b) {
		return false
	}
	p, now := d.probes.Get().(*denialProbe), time.Now()
	defer d.probes.Put(p)
	if !d.hints.hasAll(d.firstRequestSlots(b, &p.slots), now) || !d.isHealthyLeader(term) || !d.hasLeaderLease(term, now) {
		return false
	}
	out, denied := d.evaluateBatch(p, b, revision)
	if !denied {
		return false
	}
	p.Count()
	d.hints.record(p.slots, now)
	d.g.count.addStaleDenials(len(b.Requests))
	b.Out, b.Outcome = out, store.Decided
	b.SetReason(noReason)
	return true
}

// recordDenialHint is told of a batch whose decisions have written nothing on the normal path. slots is memory to reuse.
func (d *staleDenials) recordDenialHint(b *store.Batch, slots *[]uint16) {
	if d != nil && d.isEligible(b) {
		d.hints.record(d.firstRequestSlots(b, slots), time.Now())
	}
}

// firstRequestSlots returns the slots of a batch's first request, which stands for the others.
func (d *staleDenials) firstRequestSlots(b *store.Batch, slots *[]uint16) []uint16 {
	*slots = (*slots)[:0]
	if d.g.cfg.Slots != nil {
		*slots, _ = d.g.cfg.Slots(&b.Requests[0], false, *slots)
	}
	return *slots
}

// isEligible reports whether a batch is small and has only checks.
func (d *staleDenials) isEligible(b *store.Batch) bool {
	if b.Atomic || b.Prepare || len(b.Requests) == 0 {
		return false
	}
	argCount := 0
	for i := range b.Requests {
		r := &b.Requests[i]
		argCount += len(r.Args)
		if argCount > maxDenialArgs || r.Atomic || r.Cmd == scriptCmd || !d.g.cfg.StaleDenials(r.Cmd) {
			return false
		}
	}
	return true
}

// isHealthyLeader reports whether this node, as far as it knows, could also admit requests in term. Otherwise its denials would
// tell the front ends that an outage is over.
func (d *staleDenials) isHealthyLeader(term uint64) bool {
	g := d.g
	if g.raft.State() != raft.Leader || g.raft.CurrentTerm() != term || g.trans.isMuted() || g.deadlines.self.stalled.Load() || g.importing.Load() {
		return false
	}
	excluded, _ := g.Excluded()
	return excluded == ""
}

// hasLeaderLease reports whether a majority has acknowledged a request of term that was sent within the last quarter of an election
// timeout. Raft sends one at least every tenth. The time counts from the sending, so an answer that has waited in a socket
// during a pause of the process renews nothing.
func (d *staleDenials) hasLeaderLease(term uint64, now time.Time) bool {
	g, length := d.g, d.g.cfg.ElectionTimeout/4
	if l := d.lease.Load(); l != nil && l.term == term && (l.isValid(now, length) || g.bugs.Has(seeded.NoLease)) {
		return true
	}
	l := leaderLease{term, g.acks.lastQuorumTime(peer.Voters(g.latestConfiguration()), g.id, term, now)}
	if !l.isValid(now, length) {
		return false
	}
	d.lease.Store(new(l))
	return true
}

// isValid asks the wall clock too, because the monotonic one stands still while a machine is suspended.
func (l *leaderLease) isValid(now time.Time, length time.Duration) bool {
	return now.Sub(l.since) < length && now.Round(0).Sub(l.since) < length
}

// evaluateBatch appends the replies to b.Out, without changing its length, and stops at the first request that is no plain denial.
func (d *staleDenials) evaluateBatch(p *denialProbe, b *store.Batch, revision uint64) (out []byte, denied bool) {
	g := d.g
	g.state.Applied.RLock()
	defer g.state.Applied.RUnlock()
	defer func() { _ = recover() }() // the proposer meets the same panic, and reports it
	logged := g.cfg.Keyspace.Latest()
	now := g.clock.leader.Load().now(logged)
	if now > logged+maxLogTimeLag {
		return nil, false // the proposer logs the time first, so that the next leader does not go back further
	}
	shard := g.state.Shard()
	if shard != nil && !d.ownsAllSlots(shard, b, revision, &p.owned) {
		return nil, false
	}
	level, _ := g.policyFormatLevel(shard)
	tx := p.Begin(now, level, g.state.Level())
	tx.Confine(shard.Ownership())
	out = b.Out
	for i := range b.Requests {
		out, _ = g.cfg.Executor.Execute(tx, b.Requests[i:i+1], out)
		if !p.Denied() {
			return nil, false
		}
	}
	return out, true
}

// ownsAllSlots reports whether this shard decides all requests of a batch.
func (d *staleDenials) ownsAllSlots(shard *state.Shard, b *store.Batch, revision uint64, slots *[]uint16) bool {
	part := store.Batch{Requests: b.Requests} // admit may cut it
	return d.g.cutAtForeignSlot(shard, &pendingBatch{batch: &part, revision: revision}, slots) == noReason && len(part.Requests) == len(b.Requests)
}

// denialHints remembers in which hash slots the leader has denied lately. Only requests for those are probed, so most
// allowed ones run once. A wrong hint costs a probe, or a denial's wait for the quorum, and never changes an answer. A flood
// with any number of keys fits: at worst, every slot has a hint.
type denialHints struct {
	start time.Time
	until [slot.Count]atomic.Uint32 // seconds since start
}

const hintSeconds = 10

func (h *denialHints) elapsedSeconds(now time.Time) uint32 {
	return uint32(now.Sub(h.start) / time.Second)
}

// record records a denial of a request with these slots.
func (h *denialHints) record(slots []uint16, now time.Time) {
	until := h.elapsedSeconds(now) + hintSeconds
	for _, n := range slots {
		if h.until[n].Load() != until { // a store would take the cache line from the other cores
			h.until[n].Store(until)
		}
	}
}

// hasAll reports whether all slots have a hint.
func (h *denialHints) hasAll(slots []uint16, now time.Time) bool {
	second := h.elapsedSeconds(now)
	for _, n := range slots {
		if h.until[n].Load() <= second {
			return false
		}
	}
	return true
}
