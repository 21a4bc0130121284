package pacing

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/seeded"
	"github.com/stint-dev/stint/engine/grid"
)

// Follower paces one pipeline of appends. A follower without a pipeline is unreachable or far behind, and is not paced.
type Follower struct {
	p  *Pacer
	id raft.ServerID

	// The pacer's mutex guards these fields.
	closed bool
	role   role
	told   uint64    // the commit index of the last request
	acked  time.Time // when the last acknowledged request was sent
	speed  speed
}

// Follow begins to pace a new pipeline. The caller must close the result.
func (p *Pacer) Follow(id raft.ServerID) *Follower {
	p.mu.Lock()
	defer p.mu.Unlock()
	f := &Follower{p: p, id: id}
	p.followers = append(p.followers, f)
	return f
}

// Close ends the follower's delays, and lets a spare take its place.
func (f *Follower) Close() {
	p := f.p
	p.mu.Lock()
	defer p.mu.Unlock()
	f.closed = true
	p.followers = slices.DeleteFunc(p.followers, func(other *Follower) bool { return other == f })
	p.chooseEagerFollowers()
}

// HoldRepeat delays a request that tells the follower nothing new, until there is a new entry or a repeat is due. Raft
// would send such a request every one or two commit timeouts.
//
// The request is sent in either case. Repeats show that the pipeline works and that the follower has caught up. And a
// follower is silent while it syncs, so its response to the repeat renews the leader's lease just before the entry.
func (f *Follower) HoldRepeat(req *raft.AppendEntriesRequest) {
	commit := req.LeaderCommitIndex
	if len(req.Entries) > 0 || commit != req.PrevLogEntry {
		return
	}
	p := f.p
	p.mu.Lock()
	defer p.mu.Unlock()
	if f.speed.roundTrip > p.cfg.MaxHedgeDelay {
		return // Raft's pause between heartbeats begins at a response, so repeats must fill the round trips
	}
	p.holdFor(grid.Until(time.Now(), p.cfg.RepeatInterval), func() bool { return !f.closed && f.told == commit && p.last == commit })
}

// NoteRequest must be called just before a request is sent.
func (f *Follower) NoteRequest(req *raft.AppendEntriesRequest) {
	f.p.mu.Lock()
	defer f.p.mu.Unlock()
	f.told = req.LeaderCommitIndex
	f.speed.recordRequest()
}

// NoteAck must be called when the follower has accepted a request.
func (f *Follower) NoteAck(req *raft.AppendEntriesRequest, sent time.Time) {
	f.p.mu.Lock()
	defer f.p.mu.Unlock()
	f.acked = sent
	f.speed.recordResponse(sent, len(req.Entries) > 0)
}

// RestIfSpare lets a batch of entries gather, unless commits need this follower. Call it after a request was sent:
// Raft then builds the next request from all entries that were added meanwhile.
func (f *Follower) RestIfSpare(sent *raft.AppendEntriesRequest) {
	p := f.p
	p.mu.Lock()
	defer p.mu.Unlock()
	if f.role == eager || len(sent.Entries) == 0 || f.told < p.urgent || !p.isOn() {
		return
	}
	p.chooseEagerFollowers()
	fullIndex := sent.PrevLogEntry + uint64(len(sent.Entries)) + p.cfg.BatchEntries
	fullBytes := p.bytes + p.cfg.BatchBytes
	p.holdFor(p.cfg.BatchInterval, func() bool {
		full := p.last >= fullIndex || p.bytes >= fullBytes
		return !f.closed && f.role == spare && f.told >= p.urgent && !full
	})
	if p.cfg.Bugs.Has(seeded.NoSpareRelease) && f.role == spare {
		ended := p.serving.Done()
		p.mu.Unlock()
		<-ended
		p.mu.Lock()
	}
}

// HoldHeartbeat delays a heartbeat for as long as the follower keeps acknowledging appends. The follower's silence, and
// the age of the leader's newest acknowledgement, stay within the interval that Raft's own heartbeats keep.
func (p *Pacer) HoldHeartbeat(id raft.ServerID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	i := slices.IndexFunc(p.followers, func(f *Follower) bool { return f.id == id })
	if i < 0 {
		return
	}
	f := p.followers[i]
	for {
		left := p.cfg.HeartbeatInterval - time.Since(f.acked)
		if left <= 0 || !p.holdFor(left, func() bool { return !f.closed && f.acked.After(p.confirmFrom) }) {
			return
		}
	}
}
