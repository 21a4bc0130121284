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

// A pending batch times out only if its leader makes no progress at all for the decision timeout. Overload
// therefore causes backpressure, not timeouts. Otherwise one client's flood or slow script would trigger the
// failure modes for all clients.

// leaderMonitor tracks the progress of a leader that batches are waiting for: either this node, or a node that they
// were forwarded to.
type leaderMonitor struct {
	progress atomic.Pointer[time.Time] // when the leader last made progress; nil if never

	executing atomic.Bool // the local proposer is executing commands, which have their own time limits
	stalled   atomic.Bool // a batch has waited a quarter of the timeout without any progress

	remoteNode
	probing atomic.Bool // a probe is in flight
}

// remoteNode identifies another node and the RPC client that reaches it.
type remoteNode struct {
	calls    Calls // nil if the node is the local one
	addr, id string
}

func (d *leaderMonitor) recordProgress() {
	d.progress.Store(new(time.Now()))
	d.stalled.Store(false)
}

// probe asks a silent remote leader whether it still leads, and counts a yes as progress. That is safe because a
// live leader times out forwarded batches itself. The probe uses the same connection as the batches, so a reply
// also shows that the connection works.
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

// setMonitor ties the batch's timeout to the progress of leader d. It saves the time of the previous leader's last
// progress, so that a change of leader never shortens the timeout.
func (pb *pendingBatch) setMonitor(d *leaderMonitor) {
	if old := pb.monitor.Load(); old != d {
		if at := pb.lastProgress(); at.After(pb.arrived) {
			pb.earlierProgress.Store(new(at))
		}
		pb.monitor.Store(d)
	}
}

// lastProgress returns the start of the batch's timeout: its arrival or the latest progress of its leaders,
// whichever is later.
func (pb *pendingBatch) lastProgress() time.Time {
	at := pb.arrived
	advance := func(to *time.Time) {
		if to != nil && to.After(at) {
			at = *to
		}
	}
	if d := pb.monitor.Load(); d != nil { // load monitor before earlierProgress, because setMonitor stores them in the opposite order
		advance(d.progress.Load())
	}
	advance(pb.earlierProgress.Load())
	return at
}

// deadlines times out pending batches. It scans them periodically, because a timer per batch would cost more than
// the batch itself.
type deadlines struct {
	timeout time.Duration
	expire  func(*pendingBatch) // times a batch out; called again on the next scan if the batch was busy

	self  leaderMonitor
	peers sync.Map // maps a remoteNode to its *leaderMonitor

	mu       sync.Mutex
	batches  []*pendingBatch
	spare    []*pendingBatch // an empty slice that expireOverdueBatches swaps with batches
	checking bool            // expireOverdueBatches is scheduled or running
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
		time.AfterFunc(d.timeout/16, d.expireOverdueBatches)
	}
}

func (d *deadlines) expireOverdueBatches() {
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
		time.AfterFunc(d.timeout/16, d.expireOverdueBatches)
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

// timeOutBatch fails a batch that has timed out, unless a goroutine is working on it.
func (g *Group) timeOutBatch(pb *pendingBatch) {
	switch pb.state.Load() {
	case stateQueued:
		g.completeBatch(pb, stateQueued, store.NotApplied, g.timeoutReason(pb))
	case stateInFlight:
		g.abandonBatch(pb, reasonCommitTimeout)
	}
}

// timeoutReason explains why a batch was still queued when it timed out.
func (g *Group) timeoutReason(pb *pendingBatch) store.Reason {
	switch {
	case pb.shard != 0:
		return store.CauseOther.Reason(cmp.Or(g.shards.PeerLeader(pb.shard).Why, fmt.Sprintf("the leader of shard %d cannot be reached", pb.shard)))
	case !g.Serving():
		return store.CauseOther.Reason(cmp.Or(g.leaderProblem(g.leader()), g.noLeaderReason()))
	}
	return reasonTimeout
}
