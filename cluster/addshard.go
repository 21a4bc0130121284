package cluster

import (
	"context"
	"errors"
	"net"
	"slices"
	"time"

	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/slot"
	"github.com/stint-dev/stint/engine/store"
)

// maxShards bounds the polls, of which every node makes one for each shard.
const maxShards = 128

type addRequest struct {
	Addr  string `json:"addr"`
	Force bool   `json:"force,omitempty"`
}

// AddShard makes an empty cluster a shard without slots, and returns its ID. raftAddr is that of any of its nodes. If
// the cluster is a shard already that cannot be reached, as after a restore, it is reconnected. force accepts fewer
// voters than this cluster has, and scripts that will be refused.
func (g *Group) AddShard(raftAddr string, force bool) (id int, err error) {
	if _, _, err := net.SplitHostPort(raftAddr); err != nil {
		return 0, refuse("%q is not an address: want the host:port of a Raft port", raftAddr)
	}
	err = g.askFirst(opAdd, addRequest{raftAddr, force}, &id)
	if err == nil {
		g.peers.refresh()
	}
	return id, err
}

// askFirst passes an operator's command to the leader of the first shard.
func (g *Group) askFirst(op string, question, answer any) error {
	switch level := g.FormatLevel(); {
	case g.siblings == nil:
		return refuse("shards reach each other through their Raft ports, and this node has none: start it with --raft-addr")
	case !g.isReady():
		return errNotReady
	case level > 0 && level < store.ShardsLevel:
		return refuse("this cluster writes format level %d, and shards need %d: upgrade all its nodes first; RAFT SERVER LIST shows their versions", level, store.ShardsLevel)
	}
	ctx, cancel := context.WithTimeout(g.ctx, adminTimeout)
	defer cancel()
	return g.askShard(ctx, store.FirstShard, op, question, answer)
}

// takeAdminTurn makes changes of the list of shards wait for each other.
func (g *Group) takeAdminTurn(ctx context.Context) (release func(), err error) {
	select {
	case g.admins <- struct{}{}:
	case <-ctx.Done():
		return nil, refuse("%s", store.CauseShardsBusy.Reason(""))
	}
	if err = g.confirmLead(ctx); err == nil && !g.state.Shard().First() {
		err = errNoLeader // the caller has not heard yet that this is not the first shard
	}
	if err != nil {
		<-g.admins
		return nil, err
	}
	return func() { <-g.admins }, nil
}

func (g *Group) serveAdd(ctx context.Context, q addRequest) (id int, err error) {
	release, err := g.takeAdminTurn(ctx)
	if err != nil {
		return 0, err
	}
	defer release()
	target, leader, err := g.findTarget(ctx, q.Addr)
	if err == nil {
		id, err = g.add(ctx, &target, leader, q.Force)
	}
	if err != nil {
		// Not NoLead, whatever the target has said: it was this cluster's leader that has answered.
		return 0, &adminError{Text: "the cluster at " + q.Addr + " is not added: " + err.Error(), Unclear: refusalOf(err).Unclear && leader.Addr != ""}
	}
	g.operator = operator{}
	g.log.Info("a shard is added", "shard", id, "cluster", target.Cluster, "addr", q.Addr)
	c := g.state.Shard().Catalog
	_, _ = g.peers.pollAll(ctx, c.Members, false)
	brief, cancel := context.WithTimeout(ctx, g.deliverWithin())
	defer cancel()
	_ = g.deliver(brief, c.Members, c.Version) // it goes on, and no slot moves without it
	return id, nil
}

// findTarget finds the leader of the cluster at addr. That may have just started, so an election is awaited.
func (g *Group) findTarget(ctx context.Context, addr string) (r shardReport, leader state.Server, err error) {
	c := shardCall{Op: opReport}
	if err = g.askNode(ctx, state.Server{Addr: addr}, c, reportRequest{}, &r); errors.Is(err, errOldRelease) {
		return r, leader, refuse("it is too old: %v; upgrade it first", err)
	} else if err != nil {
		return r, leader, err
	}
	for end := time.Now().Add(adminTimeout / 2); ; {
		// A new node learns of the others from its first leader.
		r, leader, err = g.firstLeader(ctx, g.deliverWithin(), r.servers(), c, reportRequest{}, 0)
		if err == nil || r.Node == "" || time.Now().After(end) || !pause(ctx, leadPause) {
			return r, leader, err
		}
	}
}

// add checks everything, and only then reserves an ID, gives that to the target, and lists it. An ID is never given
// twice: a target that has got one in vain would take itself for the owner of another's slots.
func (g *Group) add(ctx context.Context, target *shardReport, leader state.Server, force bool) (id int, err error) {
	own, _ := g.serveReport(ctx, reportRequest{})
	first := &state.ShardEdit{Change: new(state.CatalogChange)}
	set := own.Set
	if s := g.state.Shard(); s != nil {
		first.Catalog = s.Catalog.Clone()
	} else {
		set = own.Cluster
		first.Set, first.ID = set, store.FirstShard
		first.Slots = state.Runs{{Last: slot.Count - 1, Slot: state.Slot{Epoch: 1, Owner: store.FirstShard, Hold: state.Owned}}}
		first.Catalog = &state.Catalog{LastID: store.FirstShard, Members: []state.ShardMember{{ID: store.FirstShard, Cluster: own.Cluster, Nodes: own.servers()}}}
	}
	c, member := first.Catalog, state.ShardMember{ID: target.ID, Cluster: target.Cluster, Nodes: target.servers()}
	known := c.Member(target.ID)
	switch {
	case target.Cluster == own.Cluster:
		return 0, refuse("it is this cluster")
	case target.Set != "" && target.Set != set:
		return 0, refuse("it is shard %d of another cluster: it needs empty directories", target.ID)
	case target.Set == "" || known == nil:
	case g.peers.leaderOf(target.ID).why == "" && known.Cluster == target.Cluster:
		return 0, refuse("it is shard %d already", target.ID)
	case known.Cluster == "" || known.Cluster == target.Cluster:
		return target.ID, g.editCatalog(ctx, func(c *state.Catalog) (bool, error) {
			m := c.Member(target.ID)
			if m != nil {
				m.Cluster, m.Nodes = member.Cluster, member.Nodes
			}
			return m != nil, nil
		})
	}
	if err := g.checkNewShard(ctx, &own, target, leader, c, force); err != nil {
		return 0, err
	}
	adopt := adoptRequest{ShardEdit: state.ShardEdit{Set: set}, Check: true}
	if err := g.askNode(ctx, leader, shardCall{Op: opAdopt}, adopt, nil); err != nil {
		return 0, err
	}
	err = g.editShard(ctx, func(_ *proposer, s *state.Shard, _ int64) (*state.ShardEdit, error) {
		if s != nil {
			first = &state.ShardEdit{Catalog: s.Catalog.Clone(), Change: first.Change}
		}
		first.Catalog.LastID++
		return first, nil
	})
	if err != nil {
		return 0, err
	}
	member.ID = first.Catalog.LastID
	adopt.Check, adopt.ID, adopt.Catalog = false, member.ID, &state.Catalog{Members: append(slices.Clone(first.Catalog.Members), member)}
	for n, is := range *g.slotsNow() {
		adopt.Slots.Add(uint16(n), is)
	}
	if err := g.askNode(ctx, leader, shardCall{Op: opAdopt}, adopt, nil); err != nil {
		return 0, err
	}
	return member.ID, g.editCatalog(ctx, func(c *state.Catalog) (bool, error) {
		if c.LastID != member.ID {
			return false, refuse("another shard was added at the same moment: try again")
		}
		c.Members = append(c.Members, member)
		return true, nil
	})
}

// slotsNow returns records for a new shard, which can route with them from the start. They have epoch 0, so they never
// outrank what a shard knows at first hand.
func (g *Group) slotsNow() *state.Table {
	t, m := new(state.Table), g.Shards()
	for n := range t {
		if t[n].Owner = store.FirstShard; m != nil {
			t[n].Owner = m.Owner[n]
		}
	}
	return t
}

func (g *Group) checkNewShard(ctx context.Context, own, target *shardReport, leader state.Server, c *state.Catalog, force bool) error {
	voters := func(r *shardReport) int {
		return len(slices.DeleteFunc(r.servers(), func(s state.Server) bool { return !s.Voter }))
	}
	switch {
	case target.Level < store.ShardsLevel:
		return refuse("it is too old: it writes format level %d, and shards need %d; upgrade all its nodes first", target.Level, store.ShardsLevel)
	case len(c.Members) >= maxShards || c.LastID >= state.MaxShardID:
		return refuse("there are %d shards, which is the most", len(c.Members))
	case c.Plan != nil:
		return refuse("a rebalance is running: wait for it, or stop it")
	case !force && voters(target) < min(voters(own), 3):
		return refuse("it is too small: it has %d voters and the first shard %d, so its keys would not survive the same failures; force it if that is meant", voters(target), voters(own))
	}
	if example := g.cfg.CrossSlot(); example != "" && !force && own.Set == "" {
		return refuse("%s, which shards refuse with CROSSSLOT: give such keys one hash tag, as in {alice}:a and {alice}:b, or force it", example)
	}
	used := own.Memory
	for _, m := range c.Members[1:] {
		used += g.peers.reportOf(m.ID).Memory
	}
	return g.checkFit(used/int64(len(c.Members)+1), func(f *fitness) error { return g.askNode(ctx, leader, shardCall{Op: opCheck}, 0, f) })
}

type adoptRequest struct {
	state.ShardEdit
	Check bool `json:"check,omitempty"` // only say whether it would be refused
}

// serveAdopt makes this cluster a shard, if it has nothing to lose.
func (g *Group) serveAdopt(ctx context.Context, q adoptRequest) (none, error) {
	if q.Check { // not on the proposer, because a cluster in use may have many keys
		return none{}, g.checkEmpty(g.state.Shard(), q.Set)
	}
	return none{}, g.editShard(ctx, func(_ *proposer, s *state.Shard, _ int64) (*state.ShardEdit, error) {
		return &q.ShardEdit, g.checkEmpty(s, q.Set)
	})
}

func (g *Group) checkEmpty(s *state.Shard, set string) error {
	if s != nil && (s.Set != set || slices.ContainsFunc(s.Slots[:], func(is state.Slot) bool { return is.Hold != state.Absent })) {
		return refuse("it is not empty: it has slots as shard %d; start it with empty directories", s.ID)
	}
	keys := 0
	g.cfg.Keyspace.Walk(func(db uint8, key []byte) {
		if s == nil || !engine.InCatalog(db, key) {
			keys++
		}
	})
	if keys > 0 {
		return refuse("it is not empty: it has %d keys and overrides; start it with empty directories and --await-shard", keys)
	}
	for _, p := range g.cfg.Keyspace.Begin(0).Policies() {
		if s == nil && !p.File {
			return refuse("it is not empty: it has the policy %q, which the first shard's policies would replace; delete it", p.Name)
		}
	}
	return nil
}
