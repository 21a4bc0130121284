package cluster

import (
	"context"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine/store"
)

// FormatLevel returns the cluster's format level according to this node's applied state, or 0 if it is not known
// yet. It takes no lock.
func (g *Group) FormatLevel() int { return g.state.Level() }

// proposeBaseLevel commits the settings of a new cluster, or raises those of an old one to store.BaseLevel. It ignores the
// members' records: that of a dead member would keep the level low for good.
func (p *proposer) proposeBaseLevel(settings state.Settings) error {
	if settings.ClusterID == "" {
		settings.ClusterID = p.g.currentClusterID()
	}
	settings.Level = max(store.BaseLevel, p.g.bootstrapLevel)
	return p.propose(state.SetSettings, settings)
}

// raiseFormatLevel raises the cluster's format level to the highest level that all members, including non-voters,
// support.
func (g *Group) raiseFormatLevel(ctx context.Context, config raft.Configuration, v state.View) {
	level := formatLevel()
	for _, s := range config.Servers {
		level = min(level, v.Members[string(s.ID)].MaxLevel)
	}
	if level <= v.Settings.Level {
		return
	}
	v.Settings.Level = level
	if g.propose(ctx, state.SetSettings, v.Settings) != nil {
		return
	}
	g.log.Info("raised the format level, because all nodes support it: an older version of stint can no longer join", "level", level)
	if g.cfg.Begin != nil {
		_ = g.Update(ctx, g.cfg.Begin) // if this fails, the next leader runs Begin anyway
	}
}

// policyFormatLevel returns the highest format level at which policies may be written. The first shard copies its
// policies to all other shards, so it must not exceed the lowest level among them.
//
// If the other shards' levels are unknown, unsure is true and the result may be too low. The level of the existing
// policies is still allowed, because all shards can already read those policies.
func (g *Group) policyFormatLevel(s *state.Shard) (level int, unsure bool) {
	level = g.state.Level()
	if s == nil || !s.First() {
		return level, false
	}
	others := g.shards.LowestLevel()
	if others >= level {
		return level, false
	}
	return min(level, max(others, store.BaseLevel, g.cfg.Keyspace.PolicyLevel())), others == 0
}
