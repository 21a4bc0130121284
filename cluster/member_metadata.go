package cluster

import (
	"context"

	"github.com/stint-dev/stint/cluster/internal/state"
)

// ownMemberRecord is what this node tells the others about itself.
func (g *Group) ownMemberRecord() state.Member {
	return state.Member{
		ID: string(g.id), Node: g.cfg.NodeID, Addr: g.addr(), Clients: g.cfg.Clients,
		MaxLevel: formatLevel(), Version: g.cfg.Version, Hold: g.state.View().Members[string(g.id)].Hold,
		CertificateExpiry: g.certExpiryToPublish(), ClusterAddr: g.clusterAddrToPublish(),
	}
}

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

// clusterAddrToPublish is empty while older nodes may be members: they would drop the field, and their state would differ.
func (g *Group) clusterAddrToPublish() string {
	if g.state.View().Settings.Level < clusterAddrLevel {
		return ""
	}
	return g.ownClusterAddr()
}

// publishClusterAddr records the leader's address. Followers send theirs with each report.
func (g *Group) publishClusterAddr(ctx context.Context) {
	if g.clusterAddrToPublish() != g.state.View().Members[string(g.id)].ClusterAddr {
		_ = g.updateMember(ctx, g.ownMemberRecord())
	}
}

// Certificate expiry is part of the replicated membership, so every node can name an expired certificate, even when
// that has cut its owner off or left the cluster without a leader.

// expiryLevel is the format level from which members have a CertificateExpiry.
const expiryLevel = 5

// certificateExpiry is that of this node in Unix seconds, or 0.
func (g *Group) certificateExpiry() int64 {
	if p := g.cfg.Port; p != nil && p.CertificateExpiry != nil {
		return p.CertificateExpiry().Unix()
	}
	return 0
}

// certExpiryToPublish is 0 while older nodes may be members: they would drop the field, and their state would differ.
func (g *Group) certExpiryToPublish() int64 {
	if g.state.View().Settings.Level < expiryLevel {
		return 0
	}
	return g.certificateExpiry()
}

// publishCertExpiry records the leader's reload. Followers send theirs with each report.
func (g *Group) publishCertExpiry(ctx context.Context) {
	if g.certExpiryToPublish() != g.state.View().Members[string(g.id)].CertificateExpiry {
		_ = g.updateMember(ctx, g.ownMemberRecord())
	}
}
