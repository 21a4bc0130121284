package pacing

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/seeded"
)

// Config has the limits of each delay.
type Config struct {
	BatchInterval time.Duration // a spare's batch is sent after this time,
	BatchEntries  uint64        // or with this many entries,
	BatchBytes    uint64        // or with this many bytes

	RepeatInterval    time.Duration // between two requests that only repeat the commit index
	HeartbeatInterval time.Duration // the longest time between an acknowledged request and the next heartbeat
	MaxHedgeDelay     time.Duration // the longest time that a commit waits before the spares get its entry

	Voters func() []raft.ServerID // the leader included; must not block
	Bugs   seeded.Switch
}

// Pacer paces the requests of one node while that node leads. Its methods are safe for concurrent use.
type Pacer struct {
	cfg Config

	mu          sync.Mutex
	serving     context.Context // see Start; nil before the first call
	suspensions int
	commit      commitWatch
	followers   []*Follower
	holds       []hold

	last        uint64    // the index of the newest entry
	bytes       uint64    // the size of all entries so far
	urgent      uint64    // no follower is paced before it was told that this index is committed
	confirmFrom time.Time // see WantHeartbeats
}

// hold is a goroutine that waits for as long as its condition is true.
type hold struct {
	while    func() bool
	released chan struct{}
}

// New returns a Pacer that delays nothing until Start is called.
func New(cfg Config) *Pacer { return &Pacer{cfg: cfg} }

// Start turns pacing on until serving ends. Call it when a leader begins to serve, so that an election and the
// entries that follow it are never delayed.
func (p *Pacer) Start(serving context.Context) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.serving = serving
	p.urgent = p.last
}

// Suspend sends all delayed requests, and delays no other until resume is called. The followers also learn without
// delay that the entries up to then are committed.
func (p *Pacer) Suspend() (resume func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.suspensions++
	p.releaseHolds()
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.suspensions--
		p.urgent = p.last
	}
}

// NoteAppend must be called with the entries that are added to this node's log. Raft's own entries, such as a change of
// the members, are urgent.
func (p *Pacer) NoteAppend(entries []*raft.Log) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, e := range entries {
		p.last = e.Index
		p.bytes += uint64(len(e.Data))
		if e.Type != raft.LogCommand {
			p.urgent = e.Index
		}
	}
	p.releaseHolds()
}

// WantHeartbeats delays no heartbeat to a follower until that follower has acknowledged a request sent from now on.
func (p *Pacer) WantHeartbeats() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.confirmFrom = time.Now()
	p.releaseHolds()
}

func (p *Pacer) isOn() bool {
	return p.serving != nil && p.serving.Err() == nil && p.suspensions == 0 && !p.commit.hurried
}

// holdFor blocks while pacing is on and the condition is true, at most for limit. It reports whether the limit was
// reached. p.mu must be held, and is unlocked meanwhile.
func (p *Pacer) holdFor(limit time.Duration, while func() bool) (expired bool) {
	if !p.isOn() || !while() {
		return false
	}
	h := hold{while: while, released: make(chan struct{})}
	p.holds = append(p.holds, h)
	ended := p.serving.Done()
	p.mu.Unlock()
	timer := time.NewTimer(limit)
	select {
	case <-timer.C:
		expired = true
	case <-h.released:
	case <-ended:
	}
	timer.Stop()
	p.mu.Lock()
	p.holds = slices.DeleteFunc(p.holds, func(other hold) bool { return other.released == h.released })
	return expired
}

// releaseHolds must follow each change that can end a hold. It tests the conditions itself, because waking their
// goroutines for each entry would cost much of what pacing saves.
func (p *Pacer) releaseHolds() {
	p.holds = slices.DeleteFunc(p.holds, func(h hold) bool {
		over := !p.isOn() || !h.while()
		if over {
			close(h.released)
		}
		return over
	})
}
