package cluster

import "context"

// The address of a node's Redis Cluster port is part of the replicated membership, so that every node can send
// Cluster clients to the others.

// clusterAddrLevel is the format level from which members have a ClusterAddr.
const clusterAddrLevel = 8

// SetClusterAddr publishes where Redis Cluster clients reach this node: host:port or tls:host:port. Call it once
// that port accepts connections.
func (g *Group) SetClusterAddr(addr string) { g.clusterAddr.Store(&addr) }

func (g *Group) ownClusterAddr() string {
	if addr := g.clusterAddr.Load(); addr != nil {
		return *addr
	}
	return ""
}

// sharedClusterAddr is empty while older nodes may be members: they would drop the field, and their state would differ.
func (g *Group) sharedClusterAddr() string {
	if g.state.View().Settings.Level < clusterAddrLevel {
		return ""
	}
	return g.ownClusterAddr()
}

// shareClusterAddr records the leader's address. Followers send theirs with each report.
func (g *Group) shareClusterAddr(ctx context.Context) {
	if g.sharedClusterAddr() != g.state.View().Members[string(g.id)].ClusterAddr {
		_ = g.updateMember(ctx, g.self())
	}
}
