package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine/store"
)

// Every node polls every other shard for its leader and its slots. The result is only a cache: a shard refuses what it
// does not own, and says who does.

// sibling is what this node knows of one shard, which may be its own.
type sibling struct {
	report  shardReport  // the last one; zero: none yet
	leader  state.Server // zero: none is known
	asked   time.Time    // when the last report of a leader was asked for; at first, when polling began
	why     string       // why no leader is known
	caller  state.Server // the last of its nodes that has polled this one
	suspect chan struct{}
	stop    context.CancelFunc
}

// peers has the siblings, and makes the map of them.
type peers struct {
	g       *Group
	changed chan struct{} // this node's own state
	current atomic.Pointer[store.ShardMap]

	mu     sync.RWMutex
	set    string
	self   int
	byID   map[int]*sibling
	hints  state.Runs   // from refusals since the last change of a report; in any order
	merged *state.Table // the newest record of each slot
	own    *state.Shard // that merged was made from
	has    map[int]int  // how many slots each shard has in merged

	highestCaller atomic.Int64 // of the IDs of unlisted shards that have polled this node
}

// Shards returns where keys are decided, or nil if no shard was ever added. It takes no lock.
func (g *Group) Shards() *store.ShardMap { return g.peers.current.Load() }

func (g *Group) pollEvery() time.Duration { return g.cfg.ElectionTimeout / 4 }

// watchShards is the goroutine that starts and stops one poller for each shard of the catalog.
func (g *Group) watchShards() {
	for {
		g.peers.refresh()
		select {
		case <-g.ctx.Done():
			return
		case <-g.peers.changed:
		}
	}
}

// refresh follows this node's own state.
func (p *peers) refresh() {
	g := p.g
	p.mu.Lock()
	defer p.mu.Unlock()
	s := g.state.Shard()
	if s == nil || g.ctx.Err() != nil {
		return
	}
	for id, sib := range p.byID {
		if s.Set != p.set || s.ID != p.self || s.Catalog.Member(id) == nil && id != s.ID {
			sib.stop()
			delete(p.byID, id)
		}
	}
	p.set, p.self = s.Set, s.ID
	for _, m := range append(slices.Clone(s.Catalog.Members), state.ShardMember{ID: s.ID}) {
		if p.byID[m.ID] == nil {
			ctx, stop := context.WithCancel(g.ctx)
			sib := &sibling{asked: time.Now(), suspect: make(chan struct{}, 1), stop: stop}
			if m.ID != s.ID {
				sib.why = "it has not answered yet"
			}
			p.byID[m.ID] = sib
			g.wg.Go(func() { p.watch(ctx, m.ID, sib) })
		}
	}
	signal(p.byID[s.ID].suspect)
	p.publish(false)
}

// watch polls one shard until ctx ends.
func (p *peers) watch(ctx context.Context, id int, sib *sibling) {
	ticker := time.NewTicker(p.g.pollEvery())
	defer ticker.Stop()
	for p.poll(ctx, id, false); pause(ctx, leadPause); p.poll(ctx, id, false) {
		select {
		case <-ctx.Done():
		case <-ticker.C:
		case <-sib.suspect:
		}
	}
}

// slowLeaderFor so many election timeouts, a leader that is late with its report still gets requests if its followers
// stand by it. Otherwise a busy shard would count as down, and failure modes answer for it.
const slowLeaderFor = 3

// poll asks a shard's leader for a report, or else all its nodes, and records the result. Of its own shard this node
// knows best, except for why the leader's moves stall.
func (p *peers) poll(ctx context.Context, id int, keys bool) (r shardReport, err error) {
	g, s, asked := p.g, p.g.state.Shard(), time.Now()
	p.mu.RLock()
	sib := p.byID[id]
	var was sibling
	if sib != nil {
		was = *sib
	}
	p.mu.RUnlock()
	if sib == nil {
		return r, refuse("there is no shard %d", id)
	}
	c, q := shardCall{Op: opReport, Set: s.Set, To: id}, reportRequest{keys, s.Set, s.ID, state.Server{ID: string(g.id), Addr: g.addr()}}
	patience := g.cfg.ElectionTimeout / 2
	if keys {
		patience *= 4
	}
	var leader state.Server
	if id == s.ID {
		r, _ = g.serveReport(ctx, reportRequest{Keys: keys})
		if to := g.leaderOf(id); to.node.Addr != "" && s.Ownership().Moving {
			of, _, _ := g.firstLeader(ctx, patience, []state.Server{to.node}, c, reportRequest{}, 0)
			r.Stalled = of.Stalled
		}
	} else {
		nodes, recoveries := append(was.report.servers(), was.caller), was.report.Recoveries
		if m := s.Catalog.Member(id); m != nil {
			nodes, recoveries = append(nodes, m.Nodes...), max(recoveries, m.Recoveries)
		}
		if was.leader.Addr != "" {
			r, leader, err = g.firstLeader(ctx, patience, []state.Server{was.leader}, c, q, recoveries)
		}
		if leader.Addr == "" {
			slow := err != nil && refusalOf(err).Unclear && time.Since(was.asked) < slowLeaderFor*g.cfg.ElectionTimeout
			r, leader, err = g.firstLeader(ctx, patience, nodes, c, q, recoveries)
			follows := func(n store.ClusterNode) bool { return n.Leader && n.ServerID == was.leader.ID }
			if err != nil && slow && r.Why == "" && slices.ContainsFunc(r.Nodes, follows) {
				leader = was.leader
			}
		}
	}
	if ctx.Err() == nil {
		p.record(id, sib, r, leader, asked, err)
	}
	return r, err
}

// firstLeader asks nodes at once. It returns the report of the first that leads, or else any report and an error.
// Nodes from before the last of so many quorum recoveries do not count.
func (g *Group) firstLeader(ctx context.Context, patience time.Duration, nodes []state.Server, c shardCall, q reportRequest, recoveries int) (r shardReport, leader state.Server, err error) {
	type answer struct {
		shardReport
		from state.Server
		err  error
	}
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	answers, asked := make(chan answer, len(nodes)), map[state.Server]bool{{}: true}
	for _, n := range nodes {
		// Whichever node is there: the call says which shard is meant, and one that was wiped should hear of it.
		if n = (state.Server{Addr: n.Addr}); !asked[n] {
			asked[n] = true
			asking.Go(func() {
				a := answer{from: n}
				if a.err = g.askNode(ctx, n, c, q, &a.shardReport); a.err == nil && a.Recoveries < recoveries {
					a.err = refuse("the node at %s was lost in a quorum recovery, and must be stopped", n.Addr)
				}
				answers <- a
			})
		}
	}
	err = refuse("its address is unknown: reconnect it with stint shards add")
	for range len(asked) - 1 {
		switch a := <-answers; {
		case a.err == nil && a.Leads:
			return a.shardReport, state.Server{ID: a.Node, Addr: a.from.Addr}, nil
		case a.err == nil:
			r, err = a.shardReport, refuse("%s", cmp.Or(a.Why, "its leader cannot be reached"))
		case r.Node == "":
			err = a.err
		}
	}
	return r, leader, err
}

func (p *peers) record(id int, sib *sibling, r shardReport, leader state.Server, asked time.Time, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.byID[id] != sib || asked.Before(sib.asked) {
		return
	}
	slots := id != p.self && r.Node != "" && !slices.Equal(r.Slots, sib.report.Slots)
	if r.Node != "" {
		sib.report = r
	}
	switch known := sib.report.Node != ""; {
	case err != nil && leader.Addr == "" && sib.why == "":
		p.g.log.Warn("a shard has no leader that this node can reach: its keys follow their failure modes until it has", "shard", id, "why", err)
	case err == nil && sib.why != "" && known && time.Since(sib.asked) > p.g.cfg.ElectionTimeout:
		p.g.log.Info("a shard can be reached", "shard", id)
	}
	if sib.leader, sib.why = leader, ""; err == nil {
		sib.asked = asked
	} else if leader.Addr == "" {
		sib.why = err.Error()
	}
	p.publish(slots)
}

// leaderOf returns the leader of another shard.
func (p *peers) leaderOf(id int) destination {
	p.mu.RLock()
	defer p.mu.RUnlock()
	switch sib := p.byID[id]; {
	case sib == nil:
		return destination{why: fmt.Sprintf("this node knows no shard %d", id), unlisted: true}
	case sib.leader.Addr == "":
		return destination{why: fmt.Sprintf("shard %d is down: %s", id, sib.why), lasting: time.Since(sib.asked) > electionsWaited*p.g.cfg.ElectionTimeout}
	default:
		return destination{node: sib.leader}
	}
}

// suspect has a shard polled at once.
func (p *peers) suspect(id int) {
	p.mu.RLock()
	defer p.mu.RUnlock()
	if sib := p.byID[id]; sib != nil {
		signal(sib.suspect)
	}
}

// introduce records a node of a shard.
func (p *peers) introduce(id int, node state.Server) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if sib := p.byID[id]; sib != nil {
		sib.caller = node
	} else if id <= state.MaxShardID && int64(id) > p.highestCaller.Load() {
		p.highestCaller.Store(int64(id))
	}
}

// reportOf returns the last report of a shard.
func (p *peers) reportOf(id int) shardReport {
	p.mu.RLock()
	defer p.mu.RUnlock()
	if sib := p.byID[id]; sib != nil {
		return sib.report
	}
	return shardReport{}
}

// pollAll polls the shards of the catalog now. It returns their reports in that order, and an error for the first
// without a leader.
func (p *peers) pollAll(ctx context.Context, members []state.ShardMember, keys bool) ([]shardReport, error) {
	p.refresh()
	reports := make([]shardReport, len(members))
	err := eachShard(members, func(i, id int) (err error) {
		reports[i], err = p.poll(ctx, id, keys)
		return err
	})
	return reports, err
}

// eachShard calls f for all members at once, and returns the first error with the shard's name.
func eachShard(members []state.ShardMember, f func(i, id int) error) error {
	errs := make([]error, len(members))
	var all sync.WaitGroup
	for i, m := range members {
		all.Go(func() {
			if err := f(i, m.ID); err != nil {
				if errs[i] = err; !strings.HasPrefix(err.Error(), fmt.Sprintf("shard %d ", m.ID)) {
					errs[i] = fmt.Errorf("shard %d: %w", m.ID, err)
				}
				errs[i] = refuse("%v", errs[i]) // whatever the shard has said, this node has answered
			}
		})
	}
	all.Wait()
	return cmp.Or(errs...)
}

// eachSiblingNode calls f with the nodes of all other shards.
func (g *Group) eachSiblingNode(f func(shard int, n *store.ClusterNode)) {
	if m := g.Shards(); m != nil {
		for _, s := range m.Shards {
			for i := 0; s.ID != m.Self && i < len(s.Nodes); i++ {
				f(s.ID, &s.Nodes[i])
			}
		}
	}
}
