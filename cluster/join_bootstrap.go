package cluster

import (
	"context"
	"fmt"

	"github.com/stint-dev/stint/cluster/internal/peer"
)

// CheckFounders returns nil if a node with a state could bootstrap a cluster with the nodes of p.Join: all of them
// answer, are empty, and are not stopping. Of p it uses Join, ClientTLS and Dial.
func CheckFounders(ctx context.Context, p PortConfig) error {
	calls := openCaller(p.ClientTLS, p.Dial)
	defer calls.Close()
	for _, addr := range p.Join {
		switch n, err := peer.Probe(ctx, calls, addr, ""); {
		case err != nil:
			return fmt.Errorf("%s does not answer yet: %w", addr, err)
		case n.Cluster != "" || n.Import:
			return fmt.Errorf("node %s at %s has the state of another cluster, and the two cannot be merged: stint status shows which side has the majority", n.Node, addr)
		case n.Stopping:
			return fmt.Errorf("node %s is stopping", n.Node)
		}
	}
	return nil
}
