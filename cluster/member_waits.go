package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/identity"
	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/rpc"
	"github.com/stint-dev/stint/engine/grid"
	"github.com/stint-dev/stint/engine/store"
)

// A sync or a snapshot blocks Raft's main loop, so to Raft a node that waits for either looks like a broken network.
// Each node therefore asks the other members what they are waiting for. A waiting node could not report by itself,
// because it cannot learn of a new leader. The replies only choose the words of a status, and change neither readiness
// nor elections.

const (
	waitInterval = 500 * time.Millisecond // between two questions to a member
	waitReplyTTL = 3 * waitInterval       // a member without a reply for this long is silent
)

// waitReply is the reply to rpc.KindWait.
type waitReply struct {
	For store.Wait `json:"for,omitempty"`
}

// waitTracker knows what this node and the other members are waiting for.
type waitTracker struct {
	g          *Group
	installing atomic.Bool                                   // this node is receiving or restoring the leader's snapshot
	members    atomic.Pointer[map[raft.ServerID]*memberWait] // the other members; run replaces the map
}

// memberWait is what one member has last replied.
type memberWait struct {
	mu     sync.Mutex
	wait   store.Wait
	heard  time.Time // when the member last replied, or was first asked
	asking bool      // a call is in flight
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

// waitOf returns what a member is known to be waiting for, and whether the member has stopped replying.
func (w *waitTracker) waitOf(id raft.ServerID) (wait store.Wait, silent bool) {
	if id == w.g.id {
		return w.ownWait(), false
	}
	m := w.findMember(id)
	if m == nil {
		return "", false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.heard) >= waitReplyTTL {
		return "", true
	}
	return m.wait, false
}

func (w *waitTracker) findMember(id raft.ServerID) *memberWait {
	if members := w.members.Load(); members != nil {
		return (*members)[id]
	}
	return nil
}

// describeWaits returns a clause for each voter that waits, such as "n2 is waiting for its disk", or "" if none waits.
// Silent voters come first, because starting a stopped node may be the quicker cure. The clauses name this node too,
// since other nodes pass the text on to their clients.
func (w *waitTracker) describeWaits() string {
	if !w.g.isReady() {
		return ""
	}
	var missing, waiting []string
	for _, id := range peer.Voters(w.g.latestConfiguration()) {
		name := identity.NodeName(string(id))
		if wait, silent := w.waitOf(id); silent {
			missing = append(missing, name+" does not respond")
		} else if wait != "" {
			waiting = append(waiting, name+" is "+wait.Describe())
		}
	}
	if len(waiting) == 0 {
		return ""
	}
	return strings.Join(slices.Concat(missing, waiting), ", ")
}

// run is the goroutine that asks the members.
func (w *waitTracker) run(ctx context.Context) {
	g := w.g
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(grid.Until(time.Now(), waitInterval)):
		}
		members := map[raft.ServerID]*memberWait{}
		for _, s := range g.latestConfiguration().Servers {
			if s.ID != g.id {
				members[s.ID] = cmp.Or(w.findMember(s.ID), &memberWait{heard: time.Now()})
				members[s.ID].ask(g.calls, g.addressOf(s), s.ID)
			}
		}
		w.members.Store(&members)
	}
}

// ask sends the question, unless the last one is still in flight.
func (m *memberWait) ask(calls Calls, addr string, id raft.ServerID) {
	m.mu.Lock()
	inFlight := m.asking
	m.asking = true
	m.mu.Unlock()
	if !inFlight {
		calls.Go(addr, string(id), rpc.KindWait, nil, m.recordReply)
	}
}

func (m *memberWait) recordReply(payload []byte, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.asking = false
	m.wait = ""
	if err != nil {
		return
	}
	m.heard = time.Now()
	var reply waitReply
	if json.Unmarshal(payload, &reply) == nil && reply.For.Describe() != "" {
		m.wait = reply.For
	}
}
