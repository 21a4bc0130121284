package router

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/resp"
)

// Requests are sent in rounds, with one batch per shard. A batch is retried only if its shard does not own a hash
// slot, or has not received a configuration revision yet. In both cases, none of the batch was applied.

// shardBatch is the batch sent to one shard in one round.
type shardBatch struct {
	store.Batch
	shard  int
	items  []int // indexes of the original requests, keys or limits in this batch
	moved  bool  // rejected because the shard does not own a slot
	behind bool  // rejected because the shard lacks a policy that the first request needs
}

type sendOptions struct{ atomic, prepare bool }

// batchForShard returns the current round's batch for a shard, creating it if necessary.
func (c *batchRunner) batchForShard(shard int) *shardBatch {
	for _, p := range c.parts[:c.used] {
		if p.shard == shard {
			return p
		}
	}
	if c.used == len(c.parts) {
		c.parts = append(c.parts, &shardBatch{Done: func(*store.Batch) {
			if c.partsInFlight.Add(-1) == 0 {
				c.done <- struct{}{}
			}
		}})
	}
	p := c.parts[c.used]
	p.shard, p.items, p.Requests, p.Out = shard, p.items[:0], p.Requests[:0], p.Out[:0]
	c.used++
	return p
}

// sendShardBatches sends the current round's batches in parallel, and returns them once all have completed.
func (c *batchRunner) sendShardBatches(m *store.ShardMap, f sendOptions) []*shardBatch {
	parts, begun := c.parts[:c.used], time.Now()
	c.used = 0
	c.partsInFlight.Store(int32(len(parts)))
	for _, p := range parts {
		p.Atomic, p.Prepare = f.atomic, f.prepare
		if p.shard != m.Self {
			c.Counts.Routed.Add(int64(len(p.Requests)))
		}
		c.RunOn(p.shard, &p.Batch, c.timeoutStart)
	}
	<-c.done
	// A slow round without failures means that a shard was busy. Restart the timeout, so that time remains to retry
	// requests whose slots have moved.
	if c.timeoutResetsLeft > 0 && time.Since(begun) >= c.DecisionTimeout()/2 && !slices.ContainsFunc(parts, (*shardBatch).hasFailed) {
		c.timeoutStart, c.timeoutResetsLeft = time.Now(), c.timeoutResetsLeft-1
	}
	for _, p := range parts {
		if p.Outcome == store.NotApplied && len(p.Requests) == 1 && p.Reason().Cause == store.CauseUnknownCommand {
			// The shard runs an older release but is not down. Return a plain error, so that failure modes do not
			// apply to this request or later ones.
			p.Outcome, p.Out = store.Decided, errorResult("ERR "+p.Why).reply
		}
		others := func(s store.Shard) bool { return s.ID != p.shard && s.Down == "" }
		p.moved = p.Outcome == store.NotApplied && p.Reason().Cause == store.CauseMoved
		p.behind = p.Outcome == store.NotApplied && p.Reason().Cause == store.CauseBehind
		if p.behind || (p.Outcome != store.Decided && slices.ContainsFunc(c.Shards().Shards, others)) {
			p.SetReason(store.CauseSomeKeys.Reason(p.whyWithShard()))
		}
	}
	return parts
}

// whyWithShard returns the reason of a failed batch, which begins with the shard's number. Clients keep an outage for
// each number, so that one lost shard does not end their retries during another's failover.
func (p *shardBatch) whyWithShard() string {
	name := "shard " + strconv.Itoa(p.shard)
	if strings.HasPrefix(p.Why, name+" ") || strings.HasPrefix(p.Why, name+":") {
		return p.Why
	}
	return name + ": " + p.Why
}

// hasFailed reports whether the batch was left undecided for a reason other than a moved slot.
func (p *shardBatch) hasFailed() bool {
	return p.Outcome != store.Decided && p.Reason().Cause != store.CauseMoved
}

func (p *shardBatch) result() result {
	if p.Outcome != store.Decided {
		return result{outcome: p.Outcome, reason: p.Reason()}
	}
	return result{reply: slices.Clone(p.Out)}
}

// shouldRetry reports whether p was rejected because a slot has moved or a revision has not arrived yet, and the
// timeout allows another attempt.
func (c *batchRunner) shouldRetry(p *shardBatch) bool {
	if p.behind {
		return c.shouldWaitForRevision()
	}
	if !p.moved || time.Since(c.timeoutStart) >= c.DecisionTimeout() {
		return false
	}
	c.Counts.Rerouted.Add(1)
	return true
}

// lagCooldown is how long requests fail fast instead of waiting for a shard that lacks a revision. It is measured
// from the last such failure: see shouldWaitForRevision.
const lagCooldown = time.Second

// shouldWaitForRevision reports whether a request should wait for its shard to receive a revision. After one such
// wait times out, other requests fail fast. Otherwise each would block the rest of its pipeline, and all clients of
// a sidecar share one pipeline.
func (c *batchRunner) shouldWaitForRevision() bool {
	if at := c.lastLagFailure.Load(); (at == nil || time.Since(*at) >= lagCooldown) && time.Since(c.timeoutStart) < c.DecisionTimeout() {
		return true
	}
	c.lastLagFailure.Store(new(time.Now()))
	return false
}

// backOffForSlotMove sleeps briefly before a retry, to let a slot migration finish or a revision arrive. A
// migration usually takes a few commits, but stalls while a shard is down.
func (c *batchRunner) backOffForSlotMove() {
	time.Sleep(min(time.Millisecond+time.Since(c.timeoutStart)/16, 20*time.Millisecond))
}

// shardForSlot returns the shard that should run a request for slot, which may also be anySlot or firstSlot.
func shardForSlot(m *store.ShardMap, slot int) int {
	switch slot {
	case anySlot:
		if own := m.Find(m.Self); own != nil && own.Down == "" {
			return m.Self
		}
		if i := slices.IndexFunc(m.Shards, func(s store.Shard) bool { return s.Down == "" }); i >= 0 {
			return m.Shards[i].ID
		}
		return store.FirstShard
	case firstSlot:
		return store.FirstShard
	}
	return int(m.Owner[slot])
}

// maxReplies is the maximum number of reply bytes buffered while earlier requests are still pending.
const maxReplies = 64 << 20

// runPipeline runs requests, whose slots must be in c.slots. It returns a result for every request, or for only a
// prefix if the replies are large.
func (c *batchRunner) runPipeline(requests []store.Request, f sendOptions) []result {
	c.results = slices.Grow(c.results[:0], len(requests))[:len(requests)]
	c.pending, c.rejectedSlots, c.replies = c.pending[:0], c.rejectedSlots[:0], c.replies[:0]
	for i := range requests {
		c.pending = append(c.pending, i)
	}
	last := -1 // highest index with a result; every earlier request needs a result too
	for len(c.pending) > 0 {
		m := c.Shards()
		for _, i := range c.pending {
			p := c.batchForShard(shardForSlot(m, c.slots[i]))
			p.items, p.Requests = append(p.items, i), append(p.Requests, requests[i])
		}
		c.pending = c.pending[:0]
		ended, stuck := false, true
		for _, p := range c.sendShardBatches(m, f) {
			if c.shouldRetry(p) {
				if slot := c.slots[p.items[0]]; !slices.Contains(c.rejectedSlots, slot) {
					c.rejectedSlots, stuck = append(c.rejectedSlots, slot), false
				}
				c.pending = append(c.pending, p.items...)
				continue
			}
			n := c.collectResults(p)
			ended, last, c.pending = true, max(last, slices.Max(p.items[:n])), append(c.pending, p.items[n:]...)
		}
		if len(c.replies) >= store.ReplyBytes {
			c.pending = slices.DeleteFunc(c.pending, func(i int) bool { return i > last })
		}
		if len(c.replies) >= maxReplies {
			for _, i := range c.pending {
				c.results[i] = errorResult("ERR the command was not run, because the pipeline's buffered replies have reached 64 MiB: request less data per pipeline")
			}
			break
		}
		if ended {
			c.timeoutStart = time.Now()
		} else if stuck {
			c.backOffForSlotMove()
			for _, i := range c.pending { // reclassify: an override's slot depends on this node's copy of the policies
				if c.slots[i] >= 0 {
					_, c.slots[i] = c.classifyRequest(&requests[i])
				}
			}
		}
		// A shard stops at the first slot that it does not own, so put requests for migrating slots last.
		slices.SortFunc(c.pending, func(a, b int) int { return cmp.Or(c.retrySortKey(a)-c.retrySortKey(b), a-b) })
	}
	return c.results[:last+1]
}

func (c *batchRunner) retrySortKey(request int) int {
	if slices.Contains(c.rejectedSlots, c.slots[request]) {
		return 1
	}
	return 0
}

// collectResults copies the results of p into c.results, and returns how many of p.items got a result.
func (c *batchRunner) collectResults(p *shardBatch) int {
	if p.behind && !p.Atomic { // fail only the first request; the shard may have the policies for the rest
		c.results[p.items[0]] = p.result()
		return 1
	}
	if p.Outcome != store.Decided {
		for _, i := range p.items {
			c.results[i] = p.result()
		}
		return len(p.items)
	}
	begin := len(c.replies) // slices of earlier replies stay valid even if append reallocates
	c.replies = append(c.replies, p.Out...)
	rest := c.replies[begin:]
	for k, i := range p.items[:len(p.Requests)] {
		size := len(rest) // do not parse the last reply, which the shard may have truncated because of its size
		if k < len(p.Requests)-1 {
			size = resp.ReplySize(rest)
		}
		c.results[i], rest = result{reply: rest[:size]}, rest[size:]
	}
	return len(p.Requests)
}

// scatterGather splits one request among shards. items holds indexes into slots. buildArgs builds the command for
// one shard's items, and onResult is called with each shard's result.
func (c *batchRunner) scatterGather(r *store.Request, slots []uint16, items []int, f sendOptions, buildArgs func(items []int) [][]byte, onResult func(items []int, r result)) {
	c.timeoutStart = time.Now()
	for round := 0; len(items) > 0; round++ {
		if round > 1 {
			c.backOffForSlotMove()
		}
		m := c.Shards()
		for _, i := range items {
			p := c.batchForShard(int(m.Owner[slots[i]]))
			p.items = append(p.items, i)
		}
		for _, p := range c.parts[:c.used] {
			p.Requests = append(p.Requests, *r)
			p.Requests[0].Args, p.Requests[0].Parsed = buildArgs(p.items), nil
		}
		items = nil
		for _, p := range c.sendShardBatches(m, f) {
			if c.shouldRetry(p) {
				items = append(items, p.items...)
			} else {
				onResult(p.items, p.result())
			}
		}
		slices.Sort(items)
	}
}
