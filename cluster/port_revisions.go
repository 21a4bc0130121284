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

// Peers connects the server's revisions of its configuration to the other nodes of all shards. The cluster carries their
// calls without reading them. Set all fields and pass it in Config; its methods work from the call of Open on.
type Peers struct {
	// Serve answers a Call, with at least one byte.
	Serve func(ctx context.Context, request []byte) []byte
	// Revision returns the number of this node's revision, or 0. Requests take it to other shards.
	Revision func() uint64
	// LacksPolicy reports whether a request names a policy that this node does not have. A shard with an earlier revision
	// than the sender's makes such a request wait.
	LacksPolicy func(*store.Request) bool
	// MatchedUnder returns the revision that a sidecar has named in a request, or 0. It counts as the sender's.
	MatchedUnder func(*store.Request) uint64
	// Users returns the different digests of the users of this cluster's nodes, that of most voters first. It may be nil.
	// AddShard refuses a cluster that has any other than this one's first.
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

// Shards lists the members of all shards, with the names, the address, Voter and Leader of each, and returns this node's
// ID in Raft. A cluster without shards is the first one. It takes no lock of the state, so Config.Begin and the function
// of Update may call it.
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

// Call passes a request to Serve of another node. sent is false if that has certainly not received it. A
// node of an earlier release replies a JSON object of its own.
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

// Level is the format level of this node's shard.
func (p *Peers) Level() int { return p.g.FormatLevel() }

// Update is that of the Group.
func (p *Peers) Update(ctx context.Context, f func(*engine.Tx)) error { return p.g.Update(ctx, f) }

// DeliverCatalog is that of the Group.
func (p *Peers) DeliverCatalog(ctx context.Context) error { return p.g.DeliverCatalog(ctx) }
