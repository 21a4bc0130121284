package cluster

import (
	"context"

	"github.com/stint-dev/stint/cluster/internal/state"
)

// ownMemberRecord builds this node's record for the replicated member list.
func (g *Group) ownMemberRecord() state.Member {
	return state.Member{
		ID: string(g.id), Node: g.cfg.NodeID, Addr: g.addr(), Clients: g.cfg.Clients,
		MaxLevel: formatLevel(), Version: g.cfg.Version, Hold: g.state.View().Members[string(g.id)].Hold,
		CertificateExpiry: g.certificateExpiry(), ClusterAddr: g.ownClusterAddr(),
	}
}

// The address of a node's Redis Cluster port is part of the replicated membership, so that every node can send
// Cluster clients to the others.

// SetClusterAddr publishes where Redis Cluster clients reach this node: host:port or tls:host:port. Call it once
// that port accepts connections.
func (g *Group) SetClusterAddr(addr string) { g.clusterAddr.Store(&addr) }

func (g *Group) ownClusterAddr() string {
	if addr := g.clusterAddr.Load(); addr != nil {
		return *addr
	}
	return ""
}

// publishClusterAddr updates the leader's own member record if its Redis Cluster address has changed. Followers
// send their address with each report.
func (g *Group) publishClusterAddr(ctx context.Context) {
	if g.ownClusterAddr() != g.state.View().Members[string(g.id)].ClusterAddr {
		_ = g.updateMember(ctx, g.ownMemberRecord())
	}
}

// Certificate expiry times are part of the replicated membership. Every node can therefore report an expired
// certificate, even if the expiry has disconnected the affected node or left the cluster without a leader.

// certificateExpiry returns when this node's certificate expires, in Unix seconds, or 0 if there is none.
func (g *Group) certificateExpiry() int64 {
	if p := g.cfg.Port; p != nil && p.CertificateExpiry != nil {
		return p.CertificateExpiry().Unix()
	}
	return 0
}

// publishCertExpiry updates the leader's own member record after a certificate reload. Followers send their expiry
// with each report.
func (g *Group) publishCertExpiry(ctx context.Context) {
	if g.certificateExpiry() != g.state.View().Members[string(g.id)].CertificateExpiry {
		_ = g.updateMember(ctx, g.ownMemberRecord())
	}
}
