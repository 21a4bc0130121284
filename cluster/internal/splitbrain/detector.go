// Package splitbrain finds a second limiter: another cluster or a single server that shares addresses with this node's
// cluster. Behind one load balancer, each side would grant the full limit.
//
// A rival is a node with another state where this node expects a member of its own cluster, or a node whose cluster
// expects this node as a member. The Detector probes for rivals (detector.go), and the Verdict says which side goes on
// (verdict.go). A caller is never believed: its handshake only makes this node probe the address that it advertises.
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
)

// SingleServerCluster stands for the cluster of a single server, which has none. Real clusters have hexadecimal IDs.
const SingleServerCluster = "single"

// maxCallers bounds the rejected callers that are probed in one round.
const maxCallers = 16

// Host is the node or single server that a Detector runs on.
type Host interface {
	// Side describes the host's cluster as the host knows it now.
	Side() Side
}

// Detector looks for rivals. While all listed nodes are members and alive, it probes nobody. The zero value is ready
// to use.
type Detector struct {
	verdict atomic.Pointer[Verdict] // nil: there is no rival

	mu      sync.Mutex
	callers []string // the addresses of those that were rejected since the last round

	conflicts []peer.Info // of the last round; only Run uses it
}

// NoteCaller has the next round probe a caller whose handshake was meant for another cluster or node. It is for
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
			log.Info("this node reports no second limiter any more")
		default:
			log.Error("there is a second limiter", "why", verdict.Text)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(interval):
		}
	}
}

// probeForConflicts is one round of probes.
func (d *Detector) probeForConflicts(ctx context.Context, p *port.Port, host Host) Verdict {
	s := host.Side()
	addrs := slices.Concat(d.takeRejectedCallers(), s.expectedAddrs())
	for _, n := range d.conflicts { // its calls back off
		addrs = append(addrs, n.ProbedAddr)
	}
	addrs = slices.DeleteFunc(addrs, func(addr string) bool { return !s.hasState() || addr == s.Addr || slices.Contains(s.Alive, addr) })
	found, missing := peer.ProbeAll(addrs, func(addr string) (peer.Info, error) { return probeAnyCluster(ctx, p, addr) })
	if d.Verdict().Outvoted { // a partition or an outage of the other side does not make this one right
		found = append(found, slices.DeleteFunc(d.conflicts, func(n peer.Info) bool { return missing[n.ProbedAddr] == nil })...)
		slices.SortFunc(found, func(a, b peer.Info) int { return cmp.Compare(a.ProbedAddr, b.ProbedAddr) })
	}
	s = host.Side() // this node may have founded or joined a cluster meanwhile
	s.outvoted = d.Verdict().Outvoted
	d.conflicts = slices.DeleteFunc(found, func(n peer.Info) bool { return !s.conflictsWith(n) })
	return s.verdictForConflicts(d.conflicts)
}

// probeAnyCluster asks the node at an address who it is. It first names this node's cluster, because a single server
// identifies itself only to such a caller.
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
