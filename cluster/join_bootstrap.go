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

// tryToBootstrap bootstraps a cluster from the probed nodes, if this node is the one to do so. That is the node
// with an ImportFile, or else the node with the lowest --join address.
func (g *Group) tryToBootstrap(found []peer.Info) (bootstrapped bool, reason string, err error) {
	own := g.localPeerInfo()
	if len(own.Join) != own.Expect {
		return false, fmt.Sprintf("--join lists %d addresses, and --bootstrap-expect is %d", len(own.Join), own.Expect), nil
	}
	bootstrapper, imports, listed := found[0], 0, false
	nodes := map[string]string{}
	for _, n := range found {
		if n.Cluster != "" {
			return false, fmt.Sprintf("node %s at %s already belongs to a cluster and is waiting to rejoin it", n.Node, n.Addr), nil
		}
		// All nodes must have the same bootstrap settings, unless this node has both an ImportFile and a members
		// file. Members files are updated one node at a time, and an importing node bootstraps alone anyway.
		if (!slices.Equal(n.Join, own.Join) || n.Expect != own.Expect) && !(own.Import && own.Declared != nil) {
			return false, fmt.Sprintf("node %s at %s has different bootstrap settings: --join %s --bootstrap-expect %d there, --join %s --bootstrap-expect %d here",
				n.Node, n.Addr, strings.Join(n.Join, ","), n.Expect, strings.Join(own.Join, ","), own.Expect), nil
		}
		if other, twice := nodes[n.Node]; twice {
			return false, fmt.Sprintf("two nodes are called %s: those at %s and %s; give each a unique --node-id", n.Node, other, n.Addr), nil
		}
		nodes[n.Node] = n.Addr
		listed = listed || n.ID == own.ID
		if n.Import {
			bootstrapper = n
			imports++
		}
	}
	startsEmpty := imports == 0 && !anyAwaitsRestore(found)
	if check := g.cfg.Port.CheckBootstrap; check != nil && startsEmpty {
		if err := check(); err != nil {
			return false, "", err
		}
	}
	switch {
	case imports > 1:
		return false, "more than one node has data to import: choose the node whose data to keep, and move the other nodes' data directories away", nil
	case imports == 0 && anyAwaitsRestore(found):
		return false, reasonAwaitingRestore, nil
	case !listed:
		return false, fmt.Sprintf("this node's own address %s is not in --join %s", own.Addr, strings.Join(own.Join, ",")), nil
	case bootstrapper.ID != own.ID:
		return false, fmt.Sprintf("node %s is about to bootstrap the cluster", bootstrapper.Node), nil
	}
	var servers []raft.Server
	g.bootstrapLevel = own.Level
	for _, n := range found {
		g.bootstrapLevel = min(g.bootstrapLevel, n.Level)
		if own.Import && n.ID != own.ID {
			// The node with the ImportFile must become the first leader, so it starts as the only voter. The other
			// nodes join afterwards.
			continue
		}
		servers = append(servers, raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(n.ID), Address: raft.ServerAddress(n.Addr)})
	}
	if err := g.bootstrap(servers); err != nil {
		return false, "", err
	}
	g.log.Info("this node has bootstrapped a cluster", "cluster", g.currentClusterID(), "nodes", strings.Join(own.Join, ", "))
	return true, "", nil
}

// bootstrap writes the initial Raft configuration of a new cluster, and assigns the cluster ID.
func (g *Group) bootstrap(servers []raft.Server) error {
	if g.hasImport() {
		if err := g.cfg.Log.Set(keyImport, []byte("begun")); err != nil {
			return fmt.Errorf("bootstrap the cluster: %w", err)
		}
	}
	err := raft.BootstrapCluster(g.raftConfig(nil), g.cfg.Log, g.cfg.Log, g.cfg.Snapshots, g.cfg.transport, raft.Configuration{Servers: servers})
	if err != nil {
		return fmt.Errorf("bootstrap the cluster: %w", err)
	}
	return g.setClusterID(identity.RandomID()) // must be the last write: a missing ID triggers resumeBootstrap
}

// resumeBootstrap completes a bootstrap that was interrupted by a crash. It returns false if the initial
// configuration had not been written, in which case the node starts as if its data directory were empty.
func (g *Group) resumeBootstrap() (bootstrapped bool, err error) {
	last, err := g.cfg.Log.LastIndex()
	if err != nil {
		return false, fmt.Errorf("read the Raft log: %w", err)
	}
	if last > 0 {
		return true, g.setClusterID(identity.RandomID())
	}
	// Reset the term: BootstrapCluster writes it first, and fails if a term is already stored.
	if err := g.cfg.Log.SetUint64([]byte(keyTerm), 0); err != nil {
		return false, fmt.Errorf("bootstrap the cluster: %w", err)
	}
	return false, nil
}

// CheckFounders returns nil if a node with existing data could bootstrap a cluster with the nodes in p.Join, which
// must all be reachable, empty and not shutting down. It uses only p.Join, p.ClientTLS and p.Dial.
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
