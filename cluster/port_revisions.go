package cluster

import (
	"context"
	"errors"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/identity"
	"github.com/stint-dev/stint/cluster/internal/port"
	"github.com/stint-dev/stint/cluster/internal/rpc"
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
)

// Peers lets the server exchange messages about configuration revisions with the nodes of all shards. The messages
// are opaque to this package. All fields except Users are required. Pass the value as Config.Peers. The methods may
// be used once Open has been called.
type Peers struct {
	// Serve handles a request that another node sent with Call. The reply must not be empty.
	Serve func(ctx context.Context, request []byte) []byte
	// Revision returns this node's revision number, or 0. The number is attached to batches that are sent to other
	// shards.
	Revision func() uint64
	// LacksPolicy reports whether a request names a policy that this node does not have. Such a request has to wait
	// if this shard's revision is older than the sender's.
	LacksPolicy func(*store.Request) bool
	// MatchedUnder returns the configuration revision that a sidecar has attached to a request, or 0. If that
	// revision is newer than this node's, a request for a missing policy has to wait; see LacksPolicy.
	MatchedUnder func(*store.Request) uint64
	// Users returns the distinct digests of the ACL users on this cluster's nodes. If a majority of the voters
	// shares a digest, it comes first. Unless forced, AddShard rejects a new shard that reports a digest other than
	// the first. Users may be nil.
	Users func() []string

	g *Group
}

func (p *Peers) userDigests() []string {
	if p == nil || p.Users == nil {
		return nil
	}
	return p.Users()
}

func (p *Peers) serve(ctx context.Context, request []byte) []byte {
	if p == nil {
		return nil
	}
	return p.Serve(ctx, request)
}

func (p *Peers) configRevision() uint64 {
	if p == nil {
		return 0
	}
	return p.Revision()
}

func (p *Peers) lacksPolicy(r *store.Request) bool { return p != nil && p.LacksPolicy(r) }

func (p *Peers) requestRevision(r *store.Request) uint64 {
	if p == nil {
		return 0
	}
	return p.MatchedUnder(r)
}

// Shards lists the members of all shards, and returns this node's Raft ID. Each member has at least NodeID,
// ServerID, Addr, Voter and Leader filled in. An unsharded cluster is listed as the first shard. The list is nil
// until Raft has started. Shards does not take the apply lock, so it may be called from Config.Begin and from a
// function passed to Update.
func (p *Peers) Shards() (all []store.Shard, self string) {
	g := p.g
	if !g.isReady() {
		return nil, string(g.id)
	}
	own := store.Shard{ID: store.FirstShard}
	if m := g.Shards(); m != nil {
		own.ID, all = m.Self, slices.DeleteFunc(slices.Clone(m.Shards), func(s store.Shard) bool { return s.ID == m.Self })
	}
	_, leader := g.raft.LeaderWithID()
	for _, s := range g.latestConfiguration().Servers {
		id := string(s.ID)
		own.Nodes = append(own.Nodes, store.ClusterNode{
			NodeID: identity.NodeName(id), ServerID: id, Addr: g.addressOf(s), Voter: s.Suffrage == raft.Voter, Leader: s.ID == leader,
		})
	}
	return append(all, own), string(g.id)
}

// Call sends a request to another node's Serve function. sent is false if the node definitely did not receive the
// request.
func (p *Peers) Call(ctx context.Context, to store.ClusterNode, request []byte) (reply []byte, sent bool, err error) {
	calls := p.g.calls
	if _, lookupErr := p.g.findMember(to.ServerID); lookupErr != nil {
		calls = p.g.siblings
	}
	if calls == nil {
		return nil, false, errors.New("this node has no Raft port")
	}
	reply, err = calls.Call(ctx, to.Addr, to.ServerID, rpc.KindPeer, request)
	return reply, !errors.Is(err, port.ErrNotSent), err
}

// Level is the format level of this node's shard, or 0 if it is not known yet.
func (p *Peers) Level() int {
	if p.g == nil {
		return 0
	}
	return p.g.FormatLevel()
}

// Update calls [Group.Update].
func (p *Peers) Update(ctx context.Context, f func(*engine.Tx)) error { return p.g.Update(ctx, f) }

// DeliverCatalog calls [Group.DeliverCatalog].
func (p *Peers) DeliverCatalog(ctx context.Context) error { return p.g.DeliverCatalog(ctx) }
