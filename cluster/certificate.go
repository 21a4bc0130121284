package cluster

import "context"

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

// sharedExpiry is 0 while older nodes may be members: they would drop the field, and their state would differ.
func (g *Group) sharedExpiry() int64 {
	if g.state.View().Settings.Level < expiryLevel {
		return 0
	}
	return g.certificateExpiry()
}

// shareExpiry records the leader's reload. Followers send theirs with each report.
func (g *Group) shareExpiry(ctx context.Context) {
	if g.sharedExpiry() != g.state.View().Members[string(g.id)].CertificateExpiry {
		_ = g.updateMember(ctx, g.self())
	}
}
