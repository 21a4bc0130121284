package router

import (
	"time"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/resp"
)

// countGrants runs POLICY GRANTS on all shards, and adds up their replies.
func (c *batchRunner) countGrants(m *store.ShardMap, r *store.Request) result {
	if m.Unsettled.Len() > 0 { // a migrating slot might be counted twice or not at all
		return errorResult("ERR grants cannot be counted while slots are moving: wait for the rebalance, or stop it")
	}
	for _, s := range m.Shards {
		p := c.batchForShard(s.ID)
		p.Requests = append(p.Requests, *r)
	}
	var failed partResults
	var n int64
	for _, p := range c.sendShardBatches(m, sendOptions{}) {
		if part := p.result(); failed.record(part) {
			n += replyInt(part.reply)
		}
	}
	w := resp.Writer{Proto: r.Proto}
	w.Int(n)
	return failed.combinedResult(w.B, c.Table.All[r.Cmd])
}

// deletePolicy runs a POLICY DEL without FORCE. It first counts the policy's grants on all shards, because the
// first shard, which runs the command, sees only its own grants.
func (c *batchRunner) deletePolicy(r *store.Request) result {
	name := r.Args[2]
	tx := c.Asker.State.Begin(0)
	known := tx.Policy(name)
	cannotBeDeleted := revision.IsLocked(tx.PolicySet(), known) || tx.RetiredPolicy(name) != nil
	if policy.CheckName(name) == nil && !cannotBeDeleted {
		args := [][]byte{[]byte("POLICY"), []byte("GRANTS"), name}
		counted := c.runOnAllShards(&store.Request{Args: args, Cmd: c.Table.Called(args).Index(), Proto: r.Proto}, false)
		switch {
		case counted.ok() && replyInt(counted.reply) > 0:
			return errorResult(policy.GrantsError(name, replyInt(counted.reply)))
		case !counted.ok() && revision.MayHaveGrants(known):
			return counted
		}
	}
	c.timeoutStart, c.slots[0] = time.Now(), firstSlot
	return c.propagateCatalogChanges(c.runPipeline([]store.Request{*r}, sendOptions{}))[0]
}
