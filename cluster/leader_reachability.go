package cluster

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/cluster/internal/identity"
	"github.com/stint-dev/stint/cluster/internal/port"
	"github.com/stint-dev/stint/cluster/internal/seeded"
)

// The leader dials the connections that carry Raft's requests, and a follower dials the one that carries its batches.
// So one firewall rule can leave a follower that hears its leader, but can forward nothing. Raft sees no fault then,
// and starts no election.

// leaderReachability detects that a follower receives nothing on its own connection to the leader. Any byte counts,
// so a busy leader stays reachable by its port's heartbeats, which every release sends.
type leaderReachability struct {
	unreachable atomic.Pointer[leaderRoute] // nil unless that leader is unreachable

	// Only runReportLoop uses these fields.
	route       leaderRoute
	reads       uint64
	silentTicks int // ticks instead of a time, so that a pause of this process does not count as the leader's silence
}

// callSilenceTimeout is how long a follower's connection to the leader may be silent. It spans at least two of the
// port's heartbeats.
func (g *Group) callSilenceTimeout() time.Duration {
	return max(g.livenessTimeout(), 2*port.HeartbeatInterval)
}

// update is called once per reportInterval, with the current route.
func (l *leaderReachability) update(g *Group, r leaderRoute) {
	p, ok := g.calls.(*port.Port)
	if !ok || g.bugs.Has(seeded.NoCallCheck) {
		return
	}
	reads := p.CountReads(r.addr, string(r.peer))
	l.silentTicks++
	if r.peer == "" || r != l.route || reads != l.reads {
		l.route, l.reads, l.silentTicks = r, reads, 0
	}
	if time.Duration(l.silentTicks)*reportInterval < g.callSilenceTimeout() {
		l.unreachable.Store(nil)
	} else {
		l.unreachable.Store(new(r))
	}
}

// isUnreachable reports whether this node cannot call the leader identified by r.
func (l *leaderReachability) isUnreachable(r leaderRoute) bool {
	unreachable := l.unreachable.Load()
	return unreachable != nil && *unreachable == r
}

func unreachableLeaderReason(r leaderRoute) string {
	return fmt.Sprintf("this node cannot call its leader, %s, at %s: check the firewall and the route to that address, or send RAFT TRANSFER to the leader",
		identity.NodeName(string(r.peer)), r.addr)
}
