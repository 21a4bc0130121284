package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/identity"
	"github.com/stint-dev/stint/cluster/internal/peer"
)

// tryToBootstrap starts a cluster with the nodes that were found, if that is this node's task: it is the first
// of --join, or has a state for the cluster.
func (g *Group) tryToBootstrap(found []peer.Info) (bootstrapped bool, reason string, err error) {
	own := g.describeSelf()
	if len(own.Join) != own.Expect {
		return false, fmt.Sprintf("--join lists %d addresses, and --bootstrap-expect is %d", len(own.Join), own.Expect), nil
	}
	bootstrapper, imports, listed := found[0], 0, false
	nodes := map[string]string{}
	for _, n := range found {
		if n.Cluster != "" {
			return false, fmt.Sprintf("node %s at %s was part of a cluster before and is waiting for it", n.Node, n.Addr), nil
		}
		// Members files change one by one, and a node with a state bootstraps alone in any case.
		if (!slices.Equal(n.Join, own.Join) || n.Expect != own.Expect) && !(own.Import && own.Declared != nil) {
			return false, fmt.Sprintf("node %s at %s has another list or number: --join %s --bootstrap-expect %d there, --join %s --bootstrap-expect %d here",
				n.Node, n.Addr, strings.Join(n.Join, ","), n.Expect, strings.Join(own.Join, ","), own.Expect), nil
		}
		if other, twice := nodes[n.Node]; twice {
			return false, fmt.Sprintf("two nodes are called %s: those at %s and %s; give one another --node-id", n.Node, other, n.Addr), nil
		}
		nodes[n.Node] = n.Addr
		listed = listed || n.ID == own.ID
		if n.Import {
			bootstrapper = n
			imports++
		}
	}
	switch {
	case imports > 1:
		return false, "more than one node brings a state along: a cluster can begin with only one, so decide whose to keep, and move the data directories of the others away", nil
	case imports == 0 && anyAwaitsRestore(found):
		return false, reasonAwaitingRestore, nil
	case !listed:
		return false, fmt.Sprintf("this node's own address %s is not in --join %s", own.Addr, strings.Join(own.Join, ",")), nil
	case bootstrapper.ID != own.ID:
		return false, fmt.Sprintf("node %s is about to found the cluster", bootstrapper.Node), nil
	}
	var servers []raft.Server
	g.bootstrapLevel = own.Level
	for _, n := range found {
		g.bootstrapLevel = min(g.bootstrapLevel, n.Level)
		if own.Import && n.ID != own.ID {
			// Any voter may become the first leader, but that must be the node with the state. The others are
			// added after it.
			continue
		}
		servers = append(servers, raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(n.ID), Address: raft.ServerAddress(n.Addr)})
	}
	if err := g.bootstrap(servers); err != nil {
		return false, "", err
	}
	g.log.Info("this node has founded a cluster", "cluster", g.currentClusterID(), "nodes", strings.Join(own.Join, ", "))
	return true, "", nil
}

// bootstrap writes the first list of members of a new cluster.
func (g *Group) bootstrap(servers []raft.Server) error {
	if g.hasImport() {
		if err := g.cfg.Log.Set(keyImport, []byte("begun")); err != nil {
			return fmt.Errorf("found a cluster: %w", err)
		}
	}
	err := raft.BootstrapCluster(g.raftConfig(nil), g.cfg.Log, g.cfg.Log, g.cfg.Snapshots, g.cfg.transport, raft.Configuration{Servers: servers})
	if err != nil {
		return fmt.Errorf("found a cluster: %w", err)
	}
	return g.setClusterID(identity.RandomID()) // last: resumeBootstrap relies on it
}

// resumeBootstrap continues a bootstrap that a crash has interrupted. It returns false if the members were not
// written yet. The node then begins as if its folder were empty.
func (g *Group) resumeBootstrap() (bootstrapped bool, err error) {
	last, err := g.cfg.Log.LastIndex()
	if err != nil {
		return false, fmt.Errorf("read the log of Raft: %w", err)
	}
	if last > 0 {
		return true, g.setClusterID(identity.RandomID())
	}
	// BootstrapCluster writes the term first, and refuses a folder that has one.
	if err := g.cfg.Log.SetUint64([]byte(keyTerm), 0); err != nil {
		return false, fmt.Errorf("found a cluster: %w", err)
	}
	return false, nil
}

// CheckFounders returns nil if a node with a state could bootstrap a cluster with the nodes of p.Join: all of them
// answer, are empty, and are not stopping. Of p it uses Join, ClientTLS and Dial.
func CheckFounders(ctx context.Context, p PortConfig) error {
	calls := openOutboundPort(p.ClientTLS, p.Dial)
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
