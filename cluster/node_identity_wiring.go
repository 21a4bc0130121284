package cluster

import (
	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/identity"
)

// SoloNode is the name of a node that has no cluster.
const SoloNode = identity.SoloNode

// loadOrCreateIdentity reads the ID of this node, or creates one for a new directory.
func (g *Group) loadOrCreateIdentity() error {
	self, err := identity.LoadOrCreate(g.cfg.Log, g.cfg.Dir, g.cfg.NodeID)
	if err != nil {
		return err
	}
	g.clusterID.Store(&self.Cluster)
	g.id = raft.ServerID(self.ServerID())
	return nil
}

// setClusterID persists the ID of this node's cluster. It is called before Raft starts.
func (g *Group) setClusterID(id string) error {
	if err := identity.StoreCluster(g.cfg.Log, id); err != nil {
		return err
	}
	g.clusterID.Store(&id)
	return nil
}

// currentClusterID is the id of the cluster this node belongs to, empty if none yet.
func (g *Group) currentClusterID() string { return *g.clusterID.Load() }

// addr returns this node's advertised Raft address.
func (g *Group) addr() string {
	if g.cfg.Port == nil {
		return soloAddr
	}
	return g.cfg.Port.Advertise
}
