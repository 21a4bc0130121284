package cluster

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/identity"
	"github.com/stint-dev/stint/cluster/internal/rpc"
	"github.com/stint-dev/stint/engine/store"
)

// A sync or a snapshot blocks Raft's main loop, so to Raft a node that waits for either looks like a broken network.
// Each node therefore asks the members that seem to be in trouble what they are waiting for. The question goes to the
// waiting node, because that node cannot learn of a new leader to report to. The replies only choose the words of a
// status, and change neither readiness nor elections.

// waitReplyTTL is how long a member's reply stays valid. A member is asked once per reportInterval.
const waitReplyTTL = time.Second

// waitReply is the reply to rpc.KindWait. The rejection by an older node decodes as no wait.
type waitReply struct {
	For store.Wait `json:"for,omitempty"`
}

// waitTracker knows what this node and the other members are waiting for.
type waitTracker struct {
	g          *Group
	installing atomic.Bool // this node is receiving or restoring the leader's snapshot

	mu      sync.Mutex
	replies map[raft.ServerID]reportedWait
	asking  sync.Map // the raft.ServerID of each call in flight
}

type reportedWait struct {
	wait store.Wait
	at   time.Time
}

// ownWait returns what this node is waiting for. It uses neither the disk nor Raft's main loop.
func (w *waitTracker) ownWait() store.Wait {
	g := w.g
	if !g.isReady() {
		return ""
	}
	// A slow disk still counts between two writes. A candidate may write nothing for a whole round of its election,
	// which slow votes extend.
	longestRound := 2 * g.raft.ReloadableConfig().ElectionTimeout
	switch {
	case g.disk.writes.hasSlowWrite(longestRound):
		return store.WaitDisk
	case w.installing.Load():
		return store.WaitSnapshot
	}
	return ""
}

// waitOf returns what a member is known to be waiting for.
func (w *waitTracker) waitOf(id raft.ServerID) store.Wait {
	if id == w.g.id {
		return w.ownWait()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if reply := w.replies[id]; time.Since(reply.at) < waitReplyTTL {
		return reply.wait
	}
	return ""
}

// describeWaits returns a clause for each member that waits, such as "n2 is waiting for its disk", or "".
func (w *waitTracker) describeWaits() string {
	w.mu.Lock()
	others := slices.Sorted(maps.Keys(w.replies))
	w.mu.Unlock()
	var clauses []string
	if wait := w.ownWait(); wait != "" {
		clauses = append(clauses, "this node is "+wait.Describe())
	}
	for _, id := range others {
		if wait := w.waitOf(id); wait != "" {
			clauses = append(clauses, identity.NodeName(string(id))+" is "+wait.Describe())
		}
	}
	return strings.Join(clauses, ", ")
}

// run is the goroutine that asks the members. A healthy cluster causes no calls.
func (w *waitTracker) run(ctx context.Context) {
	g := w.g
	ticker := time.NewTicker(reportInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		serving := g.Serving()
		for _, n := range g.nodeStatuses(nil, g.latestConfiguration(), g.isElected()) {
			// Ask well before a member counts as dead, so that no status blames the network meanwhile.
			quiet := n.Contact >= max(g.cfg.ElectionTimeout, 2*reportInterval)
			troubled := !serving || !n.Alive || n.CatchingUp || quiet
			if troubled && n.ServerID != string(g.id) {
				w.askMember(raft.ServerID(n.ServerID), n.Addr)
			}
		}
	}
}

func (w *waitTracker) askMember(id raft.ServerID, addr string) {
	if _, inFlight := w.asking.LoadOrStore(id, true); inFlight {
		return
	}
	w.g.calls.Go(addr, string(id), rpc.KindWait, nil, func(payload []byte, err error) {
		defer w.asking.Delete(id)
		var reply waitReply
		waits := err == nil && json.Unmarshal(payload, &reply) == nil && reply.For.Describe() != ""
		w.mu.Lock()
		defer w.mu.Unlock()
		if waits {
			w.replies[id] = reportedWait{reply.For, time.Now()}
		} else {
			delete(w.replies, id)
		}
	})
}
