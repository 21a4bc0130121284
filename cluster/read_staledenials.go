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

// staleDenials is a fast path for batches in which every request is denied without a write. It replies from the
// leader's applied state, on the caller's goroutine, under a leader lease instead of a read index round trip.
//
// It never allows a request and never writes, so allowed requests stay linearizable. The leader applies a write
// before acknowledging it, so a denial reflects all writes that this leader has acknowledged. It can miss only a
// newer leader's writes, and only until the lease expires.
//
// A connection has one batch in flight, and the fast path handles either a whole batch or none of it. So a denial
// never overtakes an earlier command on the same connection.
type staleDenials struct {
	g      *Group
	lease  atomic.Pointer[leaderLease] // the cached lease; nil until first acquired
	probes sync.Pool                   // holds *denialProbe values
	hints  denialHints
}

// leaderLease records a time at which this node was known to be the leader. The lease only bounds how stale a
// denial can be: it does not stop the followers from electing a new leader.
type leaderLease struct {
	term  uint64
	since time.Time
}

// denialProbe holds the reusable scratch space for evaluating one batch.
type denialProbe struct {
	*engine.Probe
	slots []uint16 // hash slots of the batch's first request
	owned []uint16 // scratch buffer for ownsAllSlots
}

// maxDenialArgs limits the total number of arguments in a fast path batch, which bounds its work to about 0.1 ms.
// While such a batch runs, the next log entry and other RPCs from the same follower must wait. Larger batches go
// through the scheduler, which keeps them from starving single checks.
const maxDenialArgs = 1024

// newStaleDenials returns nil unless Config.StaleDenials is set.
func newStaleDenials(g *Group) *staleDenials {
	if g.cfg.StaleDenials == nil {
		return nil
	}
	d := &staleDenials{g: g, hints: denialHints{start: time.Now()}}
	d.probes.New = func() any { return &denialProbe{Probe: g.cfg.Keyspace.NewProbe()} }
	return d
}

// tryDeny sets the batch's replies and outcome, and returns true, if all its requests can be denied on the fast
// path. It does not call b.Done. If it returns false, the batch and the stats are unchanged. For revision, see
// pendingBatch.revision.
func (d *staleDenials) tryDeny(b *store.Batch, revision uint64) bool {
	if d == nil {
		return false
	}
	// g.term is set only after the new leader's barrier, so the state includes all writes acknowledged by earlier
	// leaders.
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

// recordDenialHint enables the fast path for the hash slots of a batch's first request. The proposer calls it when
// it has decided the batch without writing. slots is a scratch buffer.
func (d *staleDenials) recordDenialHint(b *store.Batch, slots *[]uint16) {
	if d != nil && d.isEligible(b) {
		d.hints.record(d.firstRequestSlots(b, slots), time.Now())
	}
}

// firstRequestSlots returns the hash slots of a batch's first request, which serve as the hint for the whole batch.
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

// isHealthyLeader reports whether this node leads the given term and appears able to commit writes. An unhealthy
// leader must not use the fast path, because the front ends would take its denials as a sign that an outage is
// over.
func (d *staleDenials) isHealthyLeader(term uint64) bool {
	g := d.g
	if g.raft.State() != raft.Leader || g.raft.CurrentTerm() != term || g.trans.isMuted() || g.deadlines.self.stalled.Load() || g.importing.Load() {
		return false
	}
	excluded, _ := g.Excluded()
	return excluded == ""
}

// hasLeaderLease reports whether a quorum has acknowledged a request of the given term that was sent within the
// last quarter of an election timeout. Raft sends heartbeats more often than that. The lease starts at the send
// time, so a response that sat in a socket buffer during a process pause cannot extend it.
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

// isValid reports whether the lease is younger than length. It also checks the wall clock, because the monotonic
// clock stops while the machine is suspended.
func (l *leaderLease) isValid(now time.Time, length time.Duration) bool {
	return now.Sub(l.since) < length && now.Round(0).Sub(l.since) < length
}

// evaluateBatch runs the batch without writing. If every request is a plain denial, it returns b.Out with the
// replies appended. The length of b.Out itself is not changed.
func (d *staleDenials) evaluateBatch(p *denialProbe, b *store.Batch, revision uint64) (out []byte, denied bool) {
	g := d.g
	g.state.Applied.RLock()
	defer g.state.Applied.RUnlock()
	defer func() { _ = recover() }() // fall back to the proposer, which will hit the same panic and log it
	logged := g.cfg.Keyspace.Latest()
	now := g.clock.leader.Load().now(logged)
	if now > logged+maxLogTimeLag {
		return nil, false // the proposer must commit a new timestamp first, to bound how far a failover can set the clock back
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

// ownsAllSlots reports whether this shard may serve every request in the batch.
func (d *staleDenials) ownsAllSlots(shard *state.Shard, b *store.Batch, revision uint64, slots *[]uint16) bool {
	part := store.Batch{Requests: b.Requests} // a copy, because cutAtForeignSlot may truncate the batch
	return d.g.cutAtForeignSlot(shard, &pendingBatch{batch: &part, revision: revision}, slots) == noReason && len(part.Requests) == len(b.Requests)
}

// denialHints remembers the hash slots that had recent denials. The fast path is tried only for those slots, so
// most allowed requests are evaluated only once. A wrong hint costs an extra evaluation or a quorum round trip, but
// never changes a reply. The size is fixed, however many keys are denied.
type denialHints struct {
	start time.Time
	until [slot.Count]atomic.Uint32 // when each slot's hint expires, in seconds since start
}

const hintSeconds = 10

func (h *denialHints) elapsedSeconds(now time.Time) uint32 {
	return uint32(now.Sub(h.start) / time.Second)
}

// record records a denial of a request with these slots.
func (h *denialHints) record(slots []uint16, now time.Time) {
	until := h.elapsedSeconds(now) + hintSeconds
	for _, n := range slots {
		if h.until[n].Load() != until { // skip redundant stores, which would invalidate the cache line on other cores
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
