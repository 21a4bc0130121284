package discovery

import (
	"context"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/stint-dev/stint/engine/store"
)

// A stand-in is the node that this node reports as master while it knows no leader. There are two cases. After a
// real quorum loss, clients need a node that applies the failure mode. But this node may merely be cut off by a
// firewall, a bad certificate or its removal. Reporting itself would then draw clients away from a healthy cluster.
// Raft cannot distinguish the two cases, so this node probes the other nodes' client ports.

const (
	probeInterval = 250 * time.Millisecond // the pause between two searches for a stand-in
	probeTimeout  = 2 * time.Second        // long enough to retransmit one lost SYN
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

// findStandInMaster returns, in order of preference: the last leader if it accepts connections, any other node that
// accepts them, or this node. It returns nil if this node is not part of a cluster yet.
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
						cancel() // no other probe can find a better stand-in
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

// dialableClientAddrs returns the TCP client addresses of n that this node can dial.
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

// backgroundTask is a restartable goroutine. Watch uses it to refresh the stand-in while there is no leader.
type backgroundTask struct {
	cancel context.CancelFunc // nil while not running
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
