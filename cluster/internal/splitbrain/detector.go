// Package splitbrain detects a split brain: another cluster or a single server that shares addresses with this
// node's cluster. Behind one load balancer, each side would allow the full limit. Messages to operators call the
// other side a "second limiter".
//
// A conflicting node has independent data, and either runs at an address where this node expects a member, or
// expects this node as a member of its own cluster. The Detector probes for conflicting nodes (detector.go), and
// the Verdict says which side keeps serving (verdict.go). An incoming handshake is never trusted as evidence: it
// only triggers a probe of the caller's advertised address.
package splitbrain

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/port"
	"github.com/stint-dev/stint/engine/grid"
)

// SingleServerCluster is the placeholder cluster ID of a single server. Real cluster IDs are hexadecimal.
const SingleServerCluster = "single"

// maxCallers is the maximum number of addresses that NoteCaller queues for one round of probes.
const maxCallers = 16

// Host is the node or single server that a Detector runs on.
type Host interface {
	// Side describes the host's cluster as the host knows it now.
	Side() Side
}

// Detector probes other nodes to detect a split brain. It does not probe the live members of its own cluster. The
// zero value is ready to use.
type Detector struct {
	verdict atomic.Pointer[Verdict] // nil until the first round has finished

	mu      sync.Mutex
	callers []string // addresses passed to NoteCaller since the last round

	conflicts []peer.Info // conflicting nodes found in the last round; used only by Run
}

// NoteCaller schedules a probe of a caller whose handshake was meant for another cluster or node. Use it as
// port.Options.Misdirected.
func (d *Detector) NoteCaller(addr string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if peer.IsRaftAddr(addr) && len(d.callers) < maxCallers && !slices.Contains(d.callers, addr) {
		d.callers = append(d.callers, addr)
	}
}

func (d *Detector) takeRejectedCallers() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	callers := d.callers
	d.callers = nil
	return callers
}

// Verdict returns the verdict of the last round. It takes no lock.
func (d *Detector) Verdict() Verdict {
	if v := d.verdict.Load(); v != nil {
		return *v
	}
	return Verdict{}
}

// Run probes once an interval, until ctx ends.
func (d *Detector) Run(ctx context.Context, p *port.Port, host Host, interval time.Duration, log *slog.Logger) {
	for {
		verdict := d.probeForConflicts(ctx, p, host)
		if ctx.Err() != nil {
			return
		}
		before := d.Verdict()
		d.verdict.Store(&verdict)
		switch {
		case verdict == before:
		case verdict.Text == "":
			log.Info("this node no longer detects a split brain (second limiter)")
		default:
			log.Error("split brain: there is a second limiter", "why", verdict.Text)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(grid.Until(time.Now(), interval)):
		}
	}
}

// probeForConflicts runs one round of probes and returns the resulting verdict.
func (d *Detector) probeForConflicts(ctx context.Context, p *port.Port, host Host) Verdict {
	s := host.Side()
	addrs := slices.Concat(d.takeRejectedCallers(), s.expectedAddrs())
	for _, n := range d.conflicts { // keep probing known conflicting nodes, because their own calls to this node back off
		addrs = append(addrs, n.ProbedAddr)
	}
	addrs = slices.DeleteFunc(addrs, func(addr string) bool { return !s.hasState() || addr == s.Addr || slices.Contains(s.Alive, addr) })
	found, missing := peer.ProbeAll(addrs, func(addr string) (peer.Info, error) { return probeAnyCluster(ctx, p, addr) })
	if d.Verdict().Outvoted { // stay outvoted while the other side is merely unreachable
		found = append(found, slices.DeleteFunc(d.conflicts, func(n peer.Info) bool { return missing[n.ProbedAddr] == nil })...)
		slices.SortFunc(found, func(a, b peer.Info) int { return cmp.Compare(a.ProbedAddr, b.ProbedAddr) })
	}
	s = host.Side() // this node may have bootstrapped or joined a cluster meanwhile
	s.outvoted = d.Verdict().Outvoted
	d.conflicts = slices.DeleteFunc(found, func(n peer.Info) bool { return !s.conflictsWith(n) })
	return s.verdictForConflicts(d.conflicts)
}

// probeAnyCluster probes the node at addr, whichever cluster it belongs to. The first attempt includes this node's
// cluster ID, because a single server identifies itself only to callers that have one.
func probeAnyCluster(ctx context.Context, p *port.Port, addr string) (n peer.Info, err error) {
	first, cancel := context.WithTimeout(ctx, peer.ProbeTimeout)
	defer cancel()
	reply, err := p.Probe(first, addr, "")
	refused, ok := errors.AsType[*port.RefusedError](err)
	switch {
	case ok && refused.Code == port.SingleServer:
		return peer.Info{Addr: addr, Cluster: SingleServerCluster}, nil
	case ok && refused.Code == port.WrongCluster:
		return peer.Probe(ctx, port.Foreign{Port: p}, addr, "")
	case err != nil:
		return n, err
	}
	err = json.Unmarshal(reply, &n)
	return n, err
}
