package cluster

import (
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/port"
)

// startRaft starts Raft and the node's background goroutines.
func (g *Group) startRaft() error {
	if g.acceptRaft != nil {
		g.acceptRaft()
	}
	g.deferred = g.newDeferredLog()
	g.trans = &transport{baseTransport: g.cfg.transport, g: g}
	g.elections = electionTimer{StableStore: g.deferred, g: g}
	notify := make(chan bool, 16)
	conf := g.raftConfig(notify)
	if g.calls != nil { // a node without peers needs no replay, because it commits its whole log immediately
		if err := g.replayLog(); err != nil {
			return fmt.Errorf("start Raft: %w", err)
		}
		conf.NoSnapshotRestoreOnStart = true
	}
	r, err := raft.NewRaft(conf, guardedState{g.state, g}, pacedLog{g.deferred, g.pacer}, &g.elections, guardedSnapshots{g.cfg.Snapshots, g}, g.trans)
	if failure := g.failure(); failure != nil {
		if err == nil {
			_ = r.Shutdown().Error() // always nil
		}
		err = failure
	}
	if err != nil {
		return fmt.Errorf("start Raft: %w", err)
	}
	g.raft = r
	observations := make(chan raft.Observation, 16)
	r.RegisterObserver(raft.NewObserver(observations, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.LeaderObservation, raft.RaftState:
			return true
		}
		return false
	}))
	g.electSelfIfAlone()
	g.leads.Go(func() { g.watchLeader(observations, notify) })
	g.wg.Go(func() { g.deferred.runFlushLoop(g.halted) })
	g.wg.Go(g.takeSnapshots)
	g.wg.Go(func() { g.inbox.run(g.cfg.transport.Consumer()) })
	g.wg.Go(func() { g.clock.watchWallClocks(g.ctx) })
	if g.calls != nil {
		g.wg.Go(g.runReportLoop)
		g.wg.Go(func() { g.waits.run(g.ctx) })
		g.wg.Go(func() { g.failover.Run(g.ctx) })
		g.wg.Go(func() { g.removal.watch(g) })
		if p, ok := g.calls.(*port.Port); ok {
			g.wg.Go(func() { g.dropped.watch(g, port.Foreign{Port: p}) })
		}
		if g.cfg.Port != nil && g.cfg.Port.Members != nil {
			g.reconciler.g = g
			g.wg.Go(g.reconciler.run)
		}
	}
	close(g.ready)
	if g.siblings != nil {
		g.shards.Start() // must start before the first batch is dispatched
	}
	g.updateRoute()
	return nil
}

// raftConfig returns the settings for hashicorp/raft. Automatic snapshots are disabled, because Raft triggers them
// by entry count. takeSnapshots triggers them by log size instead.
func (g *Group) raftConfig(notify chan<- bool) *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = g.id
	c.HeartbeatTimeout = g.cfg.ElectionTimeout
	c.ElectionTimeout = g.cfg.ElectionTimeout
	c.LeaderLeaseTimeout = g.cfg.ElectionTimeout / 2
	c.CommitTimeout = g.commitTimeout()
	c.MaxAppendEntries = maxAppendEntries
	c.SnapshotInterval = 365 * 24 * time.Hour
	c.SnapshotThreshold = 1 << 62
	c.TrailingLogs = minTrailingLogs
	c.ShutdownOnRemove = false // the node can be added again
	c.NotifyCh = notify
	c.Logger = newRaftLogger(g.log)
	c.NoLegacyTelemetry = true
	return c
}

// electSelfIfAlone makes the only member of a cluster start an election immediately. Shortening the heartbeat
// timeout makes Raft fire its heartbeat timer.
func (g *Group) electSelfIfAlone() {
	c := g.latestConfiguration()
	if len(c.Servers) != 1 || c.Servers[0].ID != g.id {
		return
	}
	g.reloadRaftConfig(func(c *raft.ReloadableConfig) { c.HeartbeatTimeout -= time.Millisecond })
}

// reloadRaftConfig changes some of Raft's settings, without undoing a concurrent change of others.
func (g *Group) reloadRaftConfig(change func(*raft.ReloadableConfig)) {
	g.reloading.Lock()
	defer g.reloading.Unlock()
	c := g.raft.ReloadableConfig()
	change(&c)
	if err := g.raft.ReloadConfig(c); err != nil {
		g.log.Error("Raft has rejected a setting: this is a bug in stint", "error", err)
	}
}

// commitTimeout returns how long the leader waits at least before it sends its commit index to an idle follower.
func (g *Group) commitTimeout() time.Duration {
	return min(50*time.Millisecond, g.cfg.ElectionTimeout/10)
}
