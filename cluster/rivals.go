package cluster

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

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/port"
	"github.com/stint-dev/stint/cluster/internal/state"
)

// A rival is a node with another state where this node expects one of its own cluster, or a node whose cluster expects
// this one as a member. Behind one load balancer, each side grants the full limit. rivalverdict.go says what follows.
//
// A caller is never believed: its handshake only makes this node probe the address that it advertises.

// maxCallers bounds the rejected callers that are probed in one round.
const maxCallers = 16

// rivalWatch looks for rivals. While all listed nodes are members and alive, it probes nobody.
type rivalWatch struct {
	verdict atomic.Pointer[rivalVerdict] // nil: there is no rival

	mu      sync.Mutex
	callers []string // the addresses of those that were rejected since the last round

	rivals []peer.Info // of the last round; only run uses it
}

// noteCaller is port.Options.Misdirected.
func (w *rivalWatch) noteCaller(addr string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if peer.IsRaftAddr(addr) && len(w.callers) < maxCallers && !slices.Contains(w.callers, addr) {
		w.callers = append(w.callers, addr)
	}
}

func (w *rivalWatch) takeCallers() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	callers := w.callers
	w.callers = nil
	return callers
}

// current returns the verdict of the last round. It takes no lock.
func (w *rivalWatch) current() rivalVerdict {
	if v := w.verdict.Load(); v != nil {
		return *v
	}
	return rivalVerdict{}
}

// run is the goroutine that probes once an interval, until ctx ends. own describes this node's side.
func (w *rivalWatch) run(ctx context.Context, p *port.Port, own func() side, interval time.Duration, log *slog.Logger) {
	for {
		verdict := w.survey(ctx, p, own)
		if ctx.Err() != nil {
			return
		}
		before := w.current()
		w.verdict.Store(&verdict)
		switch {
		case verdict == before:
		case verdict.text == "":
			log.Info("this node reports no second limiter any more")
		default:
			log.Error("there is a second limiter", "why", verdict.text)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(interval):
		}
	}
}

// survey is one round.
func (w *rivalWatch) survey(ctx context.Context, p *port.Port, own func() side) rivalVerdict {
	s := own()
	addrs := slices.Concat(w.takeCallers(), s.expected())
	for _, n := range w.rivals { // its calls back off
		addrs = append(addrs, n.ProbedAddr)
	}
	addrs = slices.DeleteFunc(addrs, func(addr string) bool { return !s.hasState() || addr == s.addr || slices.Contains(s.alive, addr) })
	found, missing := peer.ProbeAll(addrs, func(addr string) (peer.Info, error) { return probeAnyCluster(ctx, p, addr) })
	if w.current().outvoted { // a partition or an outage of the other side does not make this one right
		found = append(found, slices.DeleteFunc(w.rivals, func(n peer.Info) bool { return missing[n.ProbedAddr] == nil })...)
		slices.SortFunc(found, func(a, b peer.Info) int { return cmp.Compare(a.ProbedAddr, b.ProbedAddr) })
	}
	s = own() // this node may have founded or joined a cluster meanwhile
	s.outvoted = w.current().outvoted
	w.rivals = slices.DeleteFunc(found, func(n peer.Info) bool { return !s.isRival(n) })
	return s.judgeRivals(w.rivals)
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
		return peer.Info{Addr: addr, Cluster: singleServerCluster}, nil
	case ok && refused.Code == port.WrongCluster:
		return peer.Probe(ctx, port.Foreign{Port: p}, addr, "")
	case err != nil:
		return n, err
	}
	err = json.Unmarshal(reply, &n)
	return n, err
}

// sideOf describes the side of a node.
func sideOf(g *Group) side {
	s := side{addr: g.addr(), listed: g.cfg.Port.declared()}
	switch {
	case g.superseded.why.Load() != nil: // it knows its rival, and has better advice
	case !g.isReady():
		s.waiting = g.cluster() == "" && g.hasImport()
	default:
		config := g.config()
		_, leader := g.raft.LeaderWithID()
		s.cluster, s.led = g.cluster(), leader != ""
		for _, n := range g.nodes(nil, config, g.raft.State() == raft.Leader)[:len(config.Servers)] {
			if n.ServerID == string(g.id) {
				n.Addr = s.addr // the configuration may have its former one
			}
			s.members = append(s.members, state.Server{ID: n.ServerID, Addr: n.Addr})
			if n.Alive {
				s.alive = append(s.alive, n.Addr)
			}
		}
	}
	s.byJoin = s.listed == nil
	if s.byJoin { // it may name only some nodes
		s.listed = peer.SortedSet(slices.Concat(g.cfg.Port.Join, s.memberAddrs(), []string{s.addr}))
	}
	return s
}
