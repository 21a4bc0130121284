package discovery

import (
	"context"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/stint-dev/stint/engine/store"
)

// A node without a leader may be the only one that has lost it: by a firewall, a bad certificate or its removal. If
// it named itself, clients that ask it would leave a healthy cluster for its failure mode. After quorum loss, though,
// they need just that. Raft cannot tell the two apart, so the node tries the others' client ports.

const (
	probeInterval = 250 * time.Millisecond // the pause between two searches for a stand-in
	probeTimeout  = 2 * time.Second        // outlasts one lost SYN
)

// refreshStandInLoop updates the stand-in until ctx ends.
func (s *Sentinel) refreshStandInLoop(ctx context.Context) {
	for {
		s.mu.Lock()
		status, last := s.status(), s.announced
		s.mu.Unlock()
		n := s.findStandInMaster(ctx, &status, last)
		s.mu.Lock()
		if ctx.Err() == nil && s.announced == last {
			s.standIn = n
		}
		s.mu.Unlock()
		select {
		case <-ctx.Done():
			return
		case <-time.After(probeInterval):
		}
	}
}

// findStandInMaster returns the last leader if it accepts clients, or else another node that does, or else this one. It
// returns nil if this node is not part of a cluster yet.
func (s *Sentinel) findStandInMaster(ctx context.Context, status *store.ClusterStatus, last *store.ClusterNode) *store.ClusterNode {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	self := localNode(status)
	var (
		probes sync.WaitGroup
		mu     sync.Mutex
		up     = make([]bool, len(status.Nodes))
	)
	for i, n := range status.Nodes {
		if n.ServerID == self.ServerID {
			continue
		}
		for _, addr := range dialableClientAddrs(&n) {
			probes.Go(func() {
				if conn, err := s.Dial(ctx, "tcp", addr); err == nil {
					_ = conn.Close()
					mu.Lock()
					up[i] = true
					mu.Unlock()
					if last == nil || n.ServerID == last.ServerID {
						cancel() // there is no better one
					}
				}
			})
		}
	}
	probes.Wait()
	best := slices.Index(up, true)
	for i, n := range status.Nodes {
		if up[i] && last != nil && n.ServerID == last.ServerID {
			best = i
		}
	}
	switch {
	case best >= 0:
		return &status.Nodes[best]
	case len(status.Nodes) > 1 || last != nil:
		return self
	}
	return nil
}

// dialableClientAddrs returns the TCP addresses at which this node can reach another one as a client.
func dialableClientAddrs(n *store.ClusterNode) (addrs []string) {
	raft, _ := parseEndpoint(n.Addr)
	for _, addr := range n.Clients {
		e, ok := parseEndpoint(addr)
		if e.isWildcard() {
			e.host = raft.host
		}
		if ok && !e.isWildcard() && (!e.isLoopback() || raft.isLoopback()) {
			addrs = append(addrs, net.JoinHostPort(e.host, e.port))
		}
	}
	return addrs
}

// backgroundTask is a goroutine that runs while there is no leader.
type backgroundTask struct {
	cancel context.CancelFunc // nil: it does not run
	done   sync.WaitGroup
}

func (s *backgroundTask) start(run func(context.Context)) {
	if s.cancel == nil {
		var ctx context.Context
		ctx, s.cancel = context.WithCancel(context.Background())
		s.done.Go(func() { run(ctx) })
	}
}

func (s *backgroundTask) stop() {
	if s.cancel != nil {
		s.cancel()
		s.done.Wait()
		s.cancel = nil
	}
}
