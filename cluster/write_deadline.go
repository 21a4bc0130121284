package cluster

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/rpc"
	"github.com/stint-dev/stint/engine/store"
)

// Overload is no outage. A ticket's time runs only while the leader that it waits for makes no progress. Otherwise
// one client's flood, or a slow script, would make failure modes answer for everybody.

// decider is a node that tickets wait for: this one, or a leader that they were forwarded to.
type decider struct {
	progress atomic.Pointer[time.Time] // when it was last known to work; nil: never

	executing atomic.Bool // this node runs commands, which have bounds of their own
	stalled   atomic.Bool // a ticket has waited for a quarter of its time since the last progress

	remote
	probing atomic.Bool // a probe has no reply yet
}

// remote is another node, and the way to it.
type remote struct {
	calls    Calls // nil: this node
	addr, id string
}

func (d *decider) noteProgress() {
	d.progress.Store(new(time.Now()))
	d.stalled.Store(false)
}

// probe asks a silent node whether it still leads. If so, it ends the tickets that it cannot decide by its own
// deadlines. The probe takes the same link as they did, so a reply also shows that the link works.
func (d *decider) probe() {
	if d.calls == nil || !d.probing.CompareAndSwap(false, true) {
		return
	}
	d.calls.Go(d.addr, d.id, rpc.KindProbe, nil, func(reply []byte, err error) {
		var n peer.Info
		if err == nil && json.Unmarshal(reply, &n) == nil && n.Leader == d.id {
			d.noteProgress()
		}
		d.probing.Store(false)
	})
}

// waitFor makes a ticket's time depend on a decider. The time for which the previous one made progress stays excused.
func (t *ticket) waitFor(d *decider) {
	if old := t.decider.Load(); old != d {
		if at := t.lastProgress(); at.After(t.arrived) {
			t.excused.Store(new(at))
		}
		t.decider.Store(d)
	}
}

// lastProgress is when a ticket's time began to run.
func (t *ticket) lastProgress() time.Time {
	at := t.arrived
	advance := func(to *time.Time) {
		if to != nil && to.After(at) {
			at = *to
		}
	}
	if d := t.decider.Load(); d != nil { // before excused, which waitFor stores first
		advance(d.progress.Load())
	}
	advance(t.excused.Load())
	return at
}

// deadlines ends tickets whose time is over. It checks all of them from time to time, because a timer for
// each ticket would cost more than the ticket.
type deadlines struct {
	after time.Duration
	end   func(*ticket) // may fail, and is then called again

	self  decider
	peers sync.Map // remote to *decider

	mu       sync.Mutex
	tickets  []*ticket
	spare    []*ticket // empty, to be used next
	checking bool      // a timer runs, or check is running
}

func (d *deadlines) deciderAt(p remote) *decider {
	known, ok := d.peers.Load(p)
	if !ok {
		known, _ = d.peers.LoadOrStore(p, &decider{remote: p})
	}
	return known.(*decider)
}

func (d *deadlines) add(t *ticket) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.tickets = append(d.tickets, t)
	if !d.checking {
		d.checking = true
		time.AfterFunc(d.after/16, d.check)
	}
}

func (d *deadlines) check() {
	d.mu.Lock()
	all := d.tickets
	d.tickets = d.spare
	d.mu.Unlock()
	now := time.Now()
	left := slices.DeleteFunc(all, func(t *ticket) bool {
		if t.state.Load() != done {
			d.checkTicket(t, now)
		}
		return t.state.Load() == done
	})
	d.mu.Lock()
	defer d.mu.Unlock()
	d.tickets = append(d.tickets, left...)
	clear(left)
	d.spare, d.checking = all[:0], len(d.tickets) > 0
	if d.checking {
		time.AfterFunc(d.after/16, d.check)
	}
}

func (d *deadlines) checkTicket(t *ticket, now time.Time) {
	by := t.decider.Load()
	if by != nil && by.executing.Load() {
		return
	}
	stalled := now.Sub(t.lastProgress())
	if stalled >= d.after/4 && by != nil {
		by.stalled.Store(true)
	}
	switch {
	case stalled >= d.after:
		d.end(t)
	case stalled >= d.after/4 && by != nil && t.state.Load() == pending:
		by.probe()
	}
}

// overdue ends a ticket whose time is over, unless a goroutine is working on it.
func (g *Group) overdue(t *ticket) {
	switch t.state.Load() {
	case queued:
		g.completeTicket(t, queued, store.NotApplied, g.whyOverdue(t))
	case pending:
		g.giveUp(t, whyCommit)
	}
}

// whyOverdue says why a ticket is still queued when its time is over.
func (g *Group) whyOverdue(t *ticket) store.Reason {
	switch {
	case t.shard != 0:
		return store.CauseOther.Reason(cmp.Or(g.shards.PeerLeader(t.shard).Why, fmt.Sprintf("the leader of shard %d cannot be reached", t.shard)))
	case !g.Serving():
		return store.CauseOther.Reason(g.whyNoLeader())
	}
	return whyTime
}
