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

	verdictHolds = 2 * peer.ProbeTimeout // a node without a leader probes the others more often
)

// absence finds out whether there is no quorum because other nodes do not run, as opposed to this node being unable to
// work with them. Then a rollout must go on to those nodes. A timeout or a failed handshake proves nothing: it may be
// the fault of this node's release, which would break the others too.
type absence struct {
	since   map[string]time.Time      // by address: the first of an unbroken series of such failures; for one goroutine at a time
	decided atomic.Pointer[time.Time] // when too many were last found stopped
}

// note takes in a round of probes of a node without a leader. There can be no quorum if at least fatal of the nodes at
// addrs are stopped.
func (a *absence) note(found []peer.Info, failed map[string]error, addrs []string, fatal int) {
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
	if stopped > 0 && stopped >= fatal && !slices.ContainsFunc(found, func(n peer.Info) bool { return n.Leader != "" }) {
		a.decided.Store(&now)
	} else {
		a.decided.Store(nil)
	}
}

// forget ends the series: this node has a leader.
func (a *absence) forget() {
	a.since = nil
	a.decided.Store(nil)
}

func (a *absence) quorumStopped() bool {
	at := a.decided.Load()
	return at != nil && time.Since(*at) < verdictHolds
}

// isUnresolved reports whether DNS has said that a name does not exist.
func isUnresolved(err error) bool {
	dns, ok := errors.AsType[*net.DNSError](err)
	return ok && dns.IsNotFound
}
