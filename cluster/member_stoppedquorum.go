package cluster

import (
	"errors"
	"net"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/stint-dev/stint/cluster/internal/peer"
)

const (
	// A peer counts as stopped if it has refused connections for longer than a restart takes, or if its hostname
	// has failed to resolve for longer than Kubernetes DNS caches a negative result.
	refusedFor    = 10 * time.Second
	unresolvedFor = 35 * time.Second

	// quorumStoppedTTL is how long isQuorumStopped stays true after a round of probes. A leaderless node starts its
	// next round within this time.
	quorumStoppedTTL = 2 * peer.ProbeTimeout
)

// stoppedPeerTracker detects that the quorum is lost because peers are not running, rather than through a fault of
// this node. A rolling update should then move on and restart those peers. Timeouts and failed handshakes do not
// count: they may be caused by this node's new release, which would break the peers too.
type stoppedPeerTracker struct {
	since      map[string]time.Time      // by address, when the consecutive failures began; not safe for concurrent use
	detectedAt atomic.Pointer[time.Time] // when too many peers were last found stopped; nil if the last round found otherwise
}

// recordProbes records the results of one round of probes. The quorum counts as stopped if at least threshold of
// the nodes in addrs are stopped, and no responding node knows a leader.
func (a *stoppedPeerTracker) recordProbes(found []peer.Info, failed map[string]error, addrs []string, threshold int) {
	now, since, stopped := time.Now(), map[string]time.Time{}, 0
	for _, addr := range addrs {
		wait := refusedFor
		if isUnresolved(failed[addr]) {
			wait = unresolvedFor
		} else if !errors.Is(failed[addr], syscall.ECONNREFUSED) {
			continue
		}
		since[addr] = a.since[addr]
		if since[addr].IsZero() {
			since[addr] = now
		}
		if now.Sub(since[addr]) >= wait {
			stopped++
		}
	}
	a.since = since
	if stopped > 0 && stopped >= threshold && !slices.ContainsFunc(found, func(n peer.Info) bool { return n.Leader != "" }) {
		a.detectedAt.Store(&now)
	} else {
		a.detectedAt.Store(nil)
	}
}

// reset clears the recorded failures. It is called when this node has a leader.
func (a *stoppedPeerTracker) reset() {
	a.since = nil
	a.detectedAt.Store(nil)
}

func (a *stoppedPeerTracker) isQuorumStopped() bool {
	at := a.detectedAt.Load()
	return at != nil && time.Since(*at) < quorumStoppedTTL
}

// isUnresolved reports whether DNS has said that a name does not exist.
func isUnresolved(err error) bool {
	dns, ok := errors.AsType[*net.DNSError](err)
	return ok && dns.IsNotFound
}
