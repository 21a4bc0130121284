package cluster

import (
	"context"
	"io"
	"time"

	"github.com/stint-dev/stint/cluster/internal/shard"
	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine/store"
)

// shardHost implements [shard.Host] for a Group. It is a separate type to keep these methods out of Group's public
// API.
type shardHost struct{ g *Group }

// newCoordinator must be called after g.id and g.state are set.
func newCoordinator(g *Group) *shard.Coordinator {
	return shard.New(g.ctx, shardHost{g}, shard.Config{
		Self: state.Server{ID: string(g.id), Addr: g.addr()}, State: g.state, Keyspace: g.cfg.Keyspace, Logger: g.log,
		CrossSlot: g.cfg.CrossSlot, Users: g.cfg.Peers.userDigests,
		ElectionTimeout: g.cfg.ElectionTimeout, DecisionTimeout: g.cfg.DecisionTimeout, DownAfter: leaderWaitTimeouts * g.cfg.ElectionTimeout,
		EntryBytes: entryBytes, MaxEntryBytes: maxEntryBytes, Bugs: g.bugs.Switch,
	})
}

func (h shardHost) EditShard(ctx context.Context, edit shard.Editor) error {
	return h.runOnProposer(ctx, func(p *proposer, now int64) (*state.ShardEdit, error) {
		return edit(h.g.state.Shard(), shard.Entry{Term: p.term, Time: now, Scripts: &p.scripts})
	})
}

func (h shardHost) TrackWrites(ctx context.Context, f func(db uint8, key []byte)) error {
	return h.runOnProposer(ctx, func(p *proposer, _ int64) (*state.ShardEdit, error) {
		p.track = f
		return nil, nil
	})
}

func (h shardHost) ConfirmLead(ctx context.Context) error {
	if term := h.Term(); term == 0 || !h.g.confirmLeadership(ctx, term, time.Now()) {
		return errNoLeader
	}
	return nil
}

func (h shardHost) Leader() shard.Leader {
	g := h.g
	g.mu.Lock()
	r, since := g.route, g.leaderlessSince
	g.mu.Unlock()
	if r == (leaderRoute{}) {
		return shard.Leader{Why: g.noLeaderReason(), Down: time.Since(since) > leaderWaitTimeouts*g.cfg.ElectionTimeout}
	}
	return shard.Leader{Node: state.Server{ID: string(r.peer), Addr: r.addr}}
}

func (h shardHost) Closing() bool {
	h.g.mu.Lock()
	defer h.g.mu.Unlock()
	return h.g.closing
}

func (h shardHost) OpenSnapshot() (io.ReadCloser, int64, error) { return h.g.openSnapshot() }

func (h shardHost) Term() uint64                { return h.g.term.Load() }
func (h shardHost) LeaderNow() int64            { return h.g.clock.leader.Load().now(h.g.cfg.Keyspace.Latest()) }
func (h shardHost) Now() int64                  { return h.g.Now() }
func (h shardHost) Ready() bool                 { return h.g.isReady() }
func (h shardHost) Status() store.ClusterStatus { return h.g.Status() }
func (h shardHost) Peers() shard.Transport      { return h.g.siblings }
func (h shardHost) Reach(step string)           { h.g.pauseAtTestStep(step) }
