package shard

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/cluster/internal/rpc"
	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine/store"
)

// Every node polls every other shard for its leader and its slots. The result is only a cache: a shard rejects
// requests for slots that it does not own, and names the owner.

// Leader identifies the node that receives a shard's RPCs and batches.
type Leader struct {
	Node     state.Server // an empty address means this node
	Why      string       // why no leader is known; empty if Node is valid
	Down     bool         // no leader has been known for longer than an election takes
	Unlisted bool         // the shard was removed, or this node has not yet heard that it was added

	whyNamesShard bool // the text of Why already includes the shard ID
}

// peer is this node's cached view of one shard, possibly its own.
type peer struct {
	report         report       // the latest report; zero before the first
	leader         state.Server // zero if no leader is known
	polled         time.Time    // start of the last poll that reached a leader; initially, when polling began
	noLeaderReason string
	caller         state.Server // the node of the peer shard that most recently polled this node
	pollNow        chan struct{}
	stop           context.CancelFunc
}

// peers caches what the polls return, and builds the routing map from it.
type peers struct {
	co      *Coordinator
	changed chan struct{} // signalled when this node's committed state or leader may have changed
	current atomic.Pointer[store.ShardMap]
	basis   atomic.Pointer[state.Shard] // the committed state from which p.current was built

	mu         sync.RWMutex
	set        string
	self       int
	byID       map[int]*peer
	hints      state.Runs   // slot records from rejected batches, unsorted; cleared when a shard reports new slots
	merged     *state.Table // the newest record of each slot
	own        *state.Shard // the local state from which p.merged was built; nil forces a rebuild
	slotCounts map[int]int  // how many slots each shard has in p.merged

	highestCaller atomic.Int64 // highest ID of a shard that polled this node while missing from the catalog
}

// PeerLeader returns the leader of another shard, as of the last poll.
func (co *Coordinator) PeerLeader(id int) Leader { return co.peers.leaderOf(id) }

// Suspect triggers an immediate poll of shard id. Call it after an RPC to the shard's leader has failed.
func (co *Coordinator) Suspect(id int) { co.peers.triggerPoll(id) }

// Changed tells the coordinator that the committed state or this cluster's leader may have changed. It never blocks.
func (co *Coordinator) Changed() { signal(co.peers.changed) }

func (co *Coordinator) pollInterval() time.Duration { return co.cfg.ElectionTimeout / 4 }

// supervisePollers is the goroutine that starts and stops one poller for each shard of the catalog.
func (co *Coordinator) supervisePollers() {
	for {
		co.peers.syncWithCatalog()
		select {
		case <-co.ctx.Done():
			return
		case <-co.peers.changed:
		}
	}
}

// syncWithCatalog makes the pollers and the routing map match the committed catalog.
func (p *peers) syncWithCatalog() {
	co := p.co
	p.mu.Lock()
	defer p.mu.Unlock()
	s := co.state.Shard()
	if s == nil || co.ctx.Err() != nil {
		return
	}
	for id, pr := range p.byID {
		if s.Set != p.set || s.ID != p.self || (s.Catalog.Member(id) == nil && id != s.ID) {
			pr.stop()
			delete(p.byID, id)
		}
	}
	p.set, p.self = s.Set, s.ID
	for _, m := range append(slices.Clone(s.Catalog.Members), state.ShardMember{ID: s.ID}) {
		if p.byID[m.ID] == nil {
			ctx, stop := context.WithCancel(co.ctx)
			pr := &peer{polled: time.Now(), pollNow: make(chan struct{}, 1), stop: stop}
			if m.ID != s.ID {
				pr.noLeaderReason = "it has not answered yet"
			}
			p.byID[m.ID] = pr
			co.spawn(func() { p.pollLoop(ctx, m.ID, pr) })
		}
	}
	signal(p.byID[s.ID].pollNow)
	p.publishRoutingMap(false)
}

// pollLoop polls one shard until ctx ends.
func (p *peers) pollLoop(ctx context.Context, id int, pr *peer) {
	ticker := time.NewTicker(p.co.pollInterval())
	defer ticker.Stop()
	for p.poll(ctx, id, false); sleep(ctx, retryDelay); p.poll(ctx, id, false) {
		select {
		case <-ctx.Done():
		case <-ticker.C:
		case <-pr.pollNow:
		}
	}
}

// slowLeaderGrace is how long a leader keeps receiving requests while its polls time out, in election timeouts. It
// applies only while a follower still names that node as leader. Without it, a busy shard would count as down, and
// failure modes would apply.
const slowLeaderGrace = 3

// poll requests a report from a shard's leader, falling back to all the shard's nodes, and records the result. For
// this node's own shard, the report is built locally, and only Stalled comes from the leader.
func (p *peers) poll(ctx context.Context, id int, countKeys bool) (r report, err error) {
	co, s, polled := p.co, p.co.state.Shard(), time.Now()
	p.mu.RLock()
	pr := p.byID[id]
	var was peer
	if pr != nil {
		was = *pr
	}
	p.mu.RUnlock()
	if pr == nil {
		return r, rpc.Errorf("there is no shard %d", id)
	}
	c, q := request{Op: opReport, Set: s.Set, To: id}, reportRequest{Keys: countKeys, Set: s.Set, Shard: s.ID, Node: co.cfg.Self}
	timeout := co.cfg.ElectionTimeout / 2
	if countKeys {
		timeout *= 4
	}
	var leader state.Server
	if id == s.ID {
		r, _ = co.serveReport(ctx, reportRequest{Keys: countKeys})
		if to := co.leaderOf(id); to.Node.Addr != "" && s.Ownership().Moving {
			of, _, _ := co.findLeader(ctx, timeout, []state.Server{to.Node}, c, reportRequest{}, 0)
			r.Stalled = of.Stalled
		}
	} else {
		nodes, recoveries := append(was.report.servers(), was.caller), was.report.Recoveries
		if m := s.Catalog.Member(id); m != nil {
			nodes, recoveries = append(nodes, m.Nodes...), max(recoveries, m.Recoveries)
		}
		if was.leader.Addr != "" {
			r, leader, err = co.findLeader(ctx, timeout, []state.Server{was.leader}, c, q, recoveries)
		}
		if leader.Addr == "" {
			slow := err != nil && rpc.ErrorOf(err).Unclear && time.Since(was.polled) < slowLeaderGrace*co.cfg.ElectionTimeout
			r, leader, err = co.findLeader(ctx, timeout, nodes, c, q, recoveries)
			follows := func(n store.ClusterNode) bool { return n.Leader && n.ServerID == was.leader.ID }
			if err != nil && slow && r.Why == "" && slices.ContainsFunc(r.Nodes, follows) {
				leader = was.leader
			}
		}
	}
	if ctx.Err() == nil {
		p.recordPollResult(id, pr, r, leader, polled, err)
	}
	return r, err
}

// findLeader polls nodes concurrently, and returns the report of the first node that replies as leader. Without a
// leader, it returns an error and any report that it got. The recoveries argument is the shard's known number of
// quorum recoveries. A node that reports fewer is stale, and is ignored.
func (co *Coordinator) findLeader(ctx context.Context, timeout time.Duration, nodes []state.Server, c request, q reportRequest, recoveries int) (r report, leader state.Server, err error) {
	type result struct {
		report
		from state.Server
		err  error
	}
	var polling sync.WaitGroup
	defer polling.Wait()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	results, polled := make(chan result, len(nodes)), map[state.Server]bool{{}: true}
	for _, n := range nodes {
		// Omit the Raft ID, so that the request also reaches a node whose data directory was wiped. That node
		// detects the wipe because the request names the intended shard.
		n = (state.Server{Addr: n.Addr})
		if !polled[n] {
			polled[n] = true
			polling.Go(func() {
				a := result{from: n}
				a.err = co.callNode(ctx, n, c, q, &a.report)
				if a.err == nil && a.Recoveries < recoveries {
					a.err = rpc.Errorf("the node at %s was declared lost in a quorum recovery but is still running, and must be stopped", n.Addr)
				}
				results <- a
			})
		}
	}
	err = rpc.Errorf("its address is unknown: reconnect it with stint shards add")
	for range len(polled) - 1 {
		switch a := <-results; {
		case a.err == nil && a.Leads:
			return a.report, state.Server{ID: a.Node, Addr: a.from.Addr}, nil
		case a.err == nil:
			r, err = a.report, rpc.Errorf("%s", cmp.Or(a.Why, "its leader cannot be reached"))
		case r.Node == "":
			err = a.err
		}
	}
	return r, leader, err
}

// recordPollResult stores the result of a poll. polled is the poll's start time.
func (p *peers) recordPollResult(id int, pr *peer, r report, leader state.Server, polled time.Time, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	// Ignore the result if the shard was removed during the poll, or if a later poll has already succeeded.
	if p.byID[id] != pr || polled.Before(pr.polled) {
		return
	}
	slots := id != p.self && r.Node != "" && !slices.Equal(r.Slots, pr.report.Slots)
	if r.Node != "" {
		pr.report = r
	}
	switch known := pr.report.Node != ""; {
	case err != nil && leader.Addr == "" && pr.noLeaderReason == "":
		p.co.log.Warn("a shard has no leader that this node can reach: its keys follow their failure modes until a leader is reachable", "shard", id, "why", err)
	case err == nil && pr.noLeaderReason != "" && known && time.Since(pr.polled) > p.co.cfg.ElectionTimeout:
		p.co.log.Info("a shard can be reached", "shard", id)
	}
	pr.leader, pr.noLeaderReason = leader, ""
	if err == nil {
		pr.polled = polled
	} else if leader.Addr == "" {
		pr.noLeaderReason = err.Error()
	}
	p.publishRoutingMap(slots)
}

// leaderOf returns the leader of another shard.
func (p *peers) leaderOf(id int) Leader {
	p.mu.RLock()
	defer p.mu.RUnlock()
	switch pr := p.byID[id]; {
	case pr == nil:
		return Leader{Why: fmt.Sprintf("this node knows no shard %d", id), Unlisted: true}
	case pr.leader.Addr == "":
		return Leader{Why: fmt.Sprintf("shard %d is down: %s", id, pr.noLeaderReason), whyNamesShard: true, Down: time.Since(pr.polled) > p.co.cfg.DownAfter}
	default:
		return Leader{Node: pr.leader}
	}
}

// triggerPoll wakes the poller of shard id without waiting for the result.
func (p *peers) triggerPoll(id int) {
	p.mu.RLock()
	defer p.mu.RUnlock()
	if pr := p.byID[id]; pr != nil {
		signal(pr.pollNow)
	}
}

// recordCaller records a node that has polled this one.
func (p *peers) recordCaller(id int, node state.Server) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if pr := p.byID[id]; pr != nil {
		pr.caller = node
	} else if id <= state.MaxShardID && int64(id) > p.highestCaller.Load() {
		p.highestCaller.Store(int64(id))
	}
}

// lastReport returns the last report of a shard.
func (p *peers) lastReport(id int) report {
	p.mu.RLock()
	defer p.mu.RUnlock()
	if pr := p.byID[id]; pr != nil {
		return pr.report
	}
	return report{}
}

// pollAll polls the given shards immediately, and returns their reports in the same order. If any polls fail, it
// also returns the first error in that order.
func (p *peers) pollAll(ctx context.Context, members []state.ShardMember, countKeys bool) ([]report, error) {
	p.syncWithCatalog()
	reports := make([]report, len(members))
	err := forEachShard(members, func(i, id int) (err error) {
		reports[i], err = p.poll(ctx, id, countKeys)
		return err
	})
	return reports, err
}
