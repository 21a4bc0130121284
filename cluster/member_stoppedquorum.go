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
	// A node counts as stopped when its port has refused for longer than a restart takes, or its name has been unknown
	// for longer than the DNS of Kubernetes caches that answer.
	refusedFor    = 10 * time.Second
	unresolvedFor = 35 * time.Second

	quorumStoppedTTL = 2 * peer.ProbeTimeout // a node without a leader probes the others more often
)

// stoppedPeerTracker finds out whether there is no quorum because other nodes do not run, as opposed to this node being unable to
// work with them. Then a rollout must go on to those nodes. A timeout or a failed handshake proves nothing: it may be
// the fault of this node's release, which would break the others too.
type stoppedPeerTracker struct {
	since      map[string]time.Time      // by address: the first of an unbroken series of such failures; for one goroutine at a time
	detectedAt atomic.Pointer[time.Time] // when too many were last found stopped
}

// recordProbes takes in a round of probes of a node without a leader. There can be no quorum if at least fatal of the nodes at
// addrs are stopped.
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

// reset ends the series: this node has a leader.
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
