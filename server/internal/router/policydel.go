package router

import (
	"time"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/policylint"
	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/resp"
)

// countGrants runs POLICY GRANTS on all shards, and adds up their replies.
func (c *call) countGrants(m *store.ShardMap, r *store.Request) result {
	if m.Unsettled.Len() > 0 { // a slot on its way may be counted twice, or not at all
		return errorResult("ERR grants cannot be counted while slots are moving: wait for the rebalance, or stop it")
	}
	for _, s := range m.Shards {
		p := c.partFor(s.ID)
		p.Requests = append(p.Requests, *r)
	}
	var failed failures
	var n int64
	for _, p := range c.sendParts(m, flags{}) {
		tooOldForGrants := p.Reason().Cause == store.CauseUnknownCommand
		if part := p.result(); !tooOldForGrants && failed.ok(part) {
			n += number(part.reply)
		}
	}
	w := resp.Writer{Proto: r.Proto}
	w.Int(n)
	return failed.or(w.B, c.Table.All[r.Cmd])
}

// deletePolicy runs a POLICY DEL without FORCE. The first shard, which decides on it, knows only its own grants.
func (c *call) deletePolicy(r *store.Request) result {
	name := r.Args[2]
	tx := c.Asker.State.Begin(0)
	known := tx.Policy(name)
	cannotBeDeleted := (known != nil && known.File) || tx.RetiredPolicy(name) != nil
	if policy.CheckName(name) == nil && !cannotBeDeleted {
		words := [][]byte{[]byte("POLICY"), []byte("GRANTS"), name}
		counted := c.everyShard(&store.Request{Args: words, Cmd: c.Table.Called(words).Index(), Proto: r.Proto}, false)
		switch {
		case counted.ok() && number(counted.reply) > 0:
			return errorResult(policylint.GrantsError(name, number(counted.reply)))
		case !counted.ok() && c.FormatLevel() >= policy.PlansLevel && revision.MayHaveGrants(known):
			return counted
		}
	}
	c.since, c.slots[0] = time.Now(), firstSlot
	return c.deliver(c.runPipeline([]store.Request{*r}, flags{}))[0]
}
