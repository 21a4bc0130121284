package cluster

import (
	"context"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine/store"
)

// FormatLevel is the format level of the cluster as far as this node has applied the log; 0: not known yet. It
// takes no lock.
func (g *Group) FormatLevel() int { return g.state.Level() }

// raiseFormatLevel raises the format level that the cluster writes when every member knows a higher one, also those
// without a vote.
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
	g.log.Info("all nodes know a newer format, which is written from now on: an older version of stint can no longer join", "level", level)
	if g.cfg.Begin != nil {
		_ = g.Update(ctx, g.cfg.Begin) // if this fails, the next leader does it
	}
}

// policyFormatLevel is the format level of the policies that a round may write. The catalog is copied to all shards, so the first
// one waits for the others. They all read what it has already, whether or not this leader has heard from them. unsure
// says that it has not, so the level may be higher.
func (g *Group) policyFormatLevel(s *state.Shard) (level int, unsure bool) {
	level = g.state.Level()
	if s == nil || !s.First() {
		return level, false
	}
	others := g.shards.LowestLevel()
	if others >= level {
		return level, false
	}
	return min(level, max(others, store.ShardsLevel, g.cfg.Keyspace.PolicyLevel())), others == 0
}
