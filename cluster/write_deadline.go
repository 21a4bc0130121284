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

// leaderMonitor is a node that tickets wait for: this one, or a leader that they were forwarded to.
type leaderMonitor struct {
	progress atomic.Pointer[time.Time] // when it was last known to work; nil: never

	executing atomic.Bool // this node runs commands, which have bounds of their own
	stalled   atomic.Bool // a ticket has waited for a quarter of its time since the last progress

	remoteNode
	probing atomic.Bool // a probe has no reply yet
}

// remoteNode is another node, and the way to it.
type remoteNode struct {
	calls    Calls // nil: this node
	addr, id string
}

func (d *leaderMonitor) recordProgress() {
	d.progress.Store(new(time.Now()))
	d.stalled.Store(false)
}

// probe asks a silent node whether it still leads. If so, it ends the tickets that it cannot decide by its own
// deadlines. The probe takes the same link as they did, so a reply also shows that the link works.
func (d *leaderMonitor) probe() {
	if d.calls == nil || !d.probing.CompareAndSwap(false, true) {
		return
	}
	d.calls.Go(d.addr, d.id, rpc.KindProbe, nil, func(reply []byte, err error) {
		var n peer.Info
		if err == nil && json.Unmarshal(reply, &n) == nil && n.Leader == d.id {
			d.recordProgress()
		}
		d.probing.Store(false)
	})
}

// setMonitor makes a ticket's time depend on a decider. The time for which the previous one made progress stays excused.
func (pb *pendingBatch) setMonitor(d *leaderMonitor) {
	if old := pb.monitor.Load(); old != d {
		if at := pb.lastProgress(); at.After(pb.arrived) {
			pb.earlierProgress.Store(new(at))
		}
		pb.monitor.Store(d)
	}
}

// lastProgress is when a ticket's time began to run.
func (pb *pendingBatch) lastProgress() time.Time {
	at := pb.arrived
	advance := func(to *time.Time) {
		if to != nil && to.After(at) {
			at = *to
		}
	}
	if d := pb.monitor.Load(); d != nil { // before excused, which setMonitor stores first
		advance(d.progress.Load())
	}
	advance(pb.earlierProgress.Load())
	return at
}

// deadlines ends tickets whose time is over. It checks all of them from time to time, because a timer for
// each ticket would cost more than the ticket.
type deadlines struct {
	timeout time.Duration
	expire  func(*pendingBatch) // may fail, and is then called again

	self  leaderMonitor
	peers sync.Map // remote to *decider

	mu       sync.Mutex
	batches  []*pendingBatch
	spare    []*pendingBatch // empty, to be used next
	checking bool            // a timer runs, or check is running
}

func (d *deadlines) monitorFor(p remoteNode) *leaderMonitor {
	known, ok := d.peers.Load(p)
	if !ok {
		known, _ = d.peers.LoadOrStore(p, &leaderMonitor{remoteNode: p})
	}
	return known.(*leaderMonitor)
}

func (d *deadlines) add(pb *pendingBatch) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.batches = append(d.batches, pb)
	if !d.checking {
		d.checking = true
		time.AfterFunc(d.timeout/16, d.checkAll)
	}
}

func (d *deadlines) checkAll() {
	d.mu.Lock()
	all := d.batches
	d.batches = d.spare
	d.mu.Unlock()
	now := time.Now()
	left := slices.DeleteFunc(all, func(pb *pendingBatch) bool {
		if pb.state.Load() != stateDone {
			d.expireIfOverdue(pb, now)
		}
		return pb.state.Load() == stateDone
	})
	d.mu.Lock()
	defer d.mu.Unlock()
	d.batches = append(d.batches, left...)
	clear(left)
	d.spare, d.checking = all[:0], len(d.batches) > 0
	if d.checking {
		time.AfterFunc(d.timeout/16, d.checkAll)
	}
}

func (d *deadlines) expireIfOverdue(pb *pendingBatch, now time.Time) {
	by := pb.monitor.Load()
	if by != nil && by.executing.Load() {
		return
	}
	stalled := now.Sub(pb.lastProgress())
	if stalled >= d.timeout/4 && by != nil {
		by.stalled.Store(true)
	}
	switch {
	case stalled >= d.timeout:
		d.expire(pb)
	case stalled >= d.timeout/4 && by != nil && pb.state.Load() == stateInFlight:
		by.probe()
	}
}

// timeOutBatch ends a ticket whose time is over, unless a goroutine is working on it.
func (g *Group) timeOutBatch(pb *pendingBatch) {
	switch pb.state.Load() {
	case stateQueued:
		g.completeBatch(pb, stateQueued, store.NotApplied, g.timeoutReason(pb))
	case stateInFlight:
		g.abandonBatch(pb, reasonCommitTimeout)
	}
}

// timeoutReason says why a ticket is still queued when its time is over.
func (g *Group) timeoutReason(pb *pendingBatch) store.Reason {
	switch {
	case pb.shard != 0:
		return store.CauseOther.Reason(cmp.Or(g.shards.PeerLeader(pb.shard).Why, fmt.Sprintf("the leader of shard %d cannot be reached", pb.shard)))
	case !g.Serving():
		return store.CauseOther.Reason(g.noLeaderReason())
	}
	return reasonTimeout
}
