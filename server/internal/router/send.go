package router

import (
	"cmp"
	"slices"
	"time"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/check"
)

// Requests go out in rounds, one part for each shard. A part is sent again only if its shard has refused it because of
// a slot or a revision that it lacks, so that nothing of it was applied.

// part is what one shard gets in a round.
type part struct {
	store.Batch
	shard  int
	items  []int // what it is made of: the indexes of requests, keys or limits
	moved  bool  // it was refused because of a slot
	behind bool  // it was refused because the shard lacks a policy of its first request
}

type flags struct{ atomic, prepare bool }

// partFor returns this round's part for a shard.
func (c *call) partFor(shard int) *part {
	for _, p := range c.parts[:c.used] {
		if p.shard == shard {
			return p
		}
	}
	if c.used == len(c.parts) {
		c.parts = append(c.parts, &part{Batch: store.Batch{Done: func(*store.Batch) {
			if c.left.Add(-1) == 0 {
				c.done <- struct{}{}
			}
		}}})
	}
	p := c.parts[c.used]
	p.shard, p.items, p.Requests, p.Out = shard, p.items[:0], p.Requests[:0], p.Out[:0]
	c.used++
	return p
}

// sendParts sends this round's parts at once, and returns them when all have ended.
func (c *call) sendParts(m *store.ShardMap, f flags) []*part {
	parts, begun := c.parts[:c.used], time.Now()
	c.used = 0
	c.left.Store(int32(len(parts)))
	for _, p := range parts {
		p.Atomic, p.Prepare = f.atomic, f.prepare
		if p.shard != m.Self {
			c.Counts.Routed.Add(int64(len(p.Requests)))
		}
		c.RunOn(p.shard, &p.Batch, c.since)
	}
	<-c.done
	// A shard that has kept a part so long was busy. That must not use up the time to follow a slot.
	if c.excuses > 0 && time.Since(begun) >= c.DecisionTimeout()/2 && !slices.ContainsFunc(parts, (*part).failed) {
		c.since, c.excuses = time.Now(), c.excuses-1
	}
	for _, p := range parts {
		if p.Outcome == store.NotApplied && len(p.Requests) == 1 && p.Reason().Cause == store.CauseUnknownCommand {
			// The shard is being upgraded and is not down, so no failure mode may answer this request or those after it.
			p.Outcome, p.Out = store.Decided, errorResult("ERR "+p.Why).reply
		}
		others := func(s store.Shard) bool { return s.ID != p.shard && s.Down == "" }
		p.moved = p.Outcome == store.NotApplied && p.Reason().Cause == store.CauseMoved
		p.behind = p.Outcome == store.NotApplied && p.Reason().Cause == store.CauseBehind
		if p.behind || (p.Outcome != store.Decided && slices.ContainsFunc(c.Shards().Shards, others)) {
			p.SetReason(store.CauseSomeKeys.Reason(p.Why))
		}
	}
	return parts
}

// failed reports whether a part was neither decided nor refused for a slot.
func (p *part) failed() bool {
	return p.Outcome != store.Decided && p.Reason().Cause != store.CauseMoved
}

func (p *part) result() result {
	if p.Outcome != store.Decided {
		return result{outcome: p.Outcome, why: p.Reason()}
	}
	return result{reply: slices.Clone(p.Out)}
}

// shouldRetry reports whether a part was refused for a slot that is elsewhere, or for a revision that is on its way, and
// there is time left.
func (c *call) shouldRetry(p *part) bool {
	if p.behind {
		return c.awaitsRevision()
	}
	if !p.moved || time.Since(c.since) >= c.DecisionTimeout() {
		return false
	}
	c.Counts.Rerouted.Add(1)
	return true
}

// lagsFor is how long a shard counts as lagging after it has failed a request.
const lagsFor = time.Second

// awaitsRevision reports whether a request should wait for its shard to get a revision. Once one has waited in vain, others
// do not, because each would hold up the rest of its pipeline, and a sidecar has only one.
func (c *call) awaitsRevision() bool {
	if at := c.lagging.Load(); (at == nil || time.Since(*at) >= lagsFor) && time.Since(c.since) < c.DecisionTimeout() {
		return true
	}
	c.lagging.Store(new(time.Now()))
	return false
}

// awaitMove gives a moving slot time to arrive. That usually takes a few commits, but lasts while a shard is down.
func (c *call) awaitMove() {
	time.Sleep(min(time.Millisecond+time.Since(c.since)/16, 20*time.Millisecond))
}

// shardOf returns the shard for a slot, anySlot or firstSlot.
func shardOf(m *store.ShardMap, slot int) int {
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

// maxReplies bounds the replies that wait for those of earlier requests, in bytes.
const maxReplies = 64 << 20

// runPipeline runs requests whose slots are in c.slots. It returns the results of the first ones: of all, unless their
// replies are large.
func (c *call) runPipeline(requests []store.Request, f flags) []result {
	c.results = slices.Grow(c.results[:0], len(requests))[:len(requests)]
	c.pending, c.waiting, c.replies = c.pending[:0], c.waiting[:0], c.replies[:0]
	for i := range requests {
		c.pending = append(c.pending, i)
	}
	last := -1 // the last request with a result; all before it must get one
	for len(c.pending) > 0 {
		m := c.Shards()
		for _, i := range c.pending {
			p := c.partFor(shardOf(m, c.slots[i]))
			p.items, p.Requests = append(p.items, i), append(p.Requests, requests[i])
		}
		c.pending = c.pending[:0]
		ended, stuck := false, true
		for _, p := range c.sendParts(m, f) {
			if c.shouldRetry(p) {
				if slot := c.slots[p.items[0]]; !slices.Contains(c.waiting, slot) {
					c.waiting, stuck = append(c.waiting, slot), false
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
				c.results[i] = errorResult("ERR it was not run, because later commands of the pipeline have replied 64 MiB: ask for less at a time")
			}
			break
		}
		if ended {
			c.since = time.Now()
		} else if stuck {
			c.awaitMove()
			for _, i := range c.pending { // that of an override depends on this node's copy of the policies
				if c.slots[i] >= 0 {
					_, c.slots[i] = c.classifyRequest(&requests[i])
				}
			}
		}
		// A shard stops at the first slot that it lacks, so moving ones go last.
		slices.SortFunc(c.pending, func(a, b int) int { return cmp.Or(c.lateness(a)-c.lateness(b), a-b) })
	}
	return c.results[:last+1]
}

func (c *call) lateness(request int) int {
	if slices.Contains(c.waiting, c.slots[request]) {
		return 1
	}
	return 0
}

// collectResults stores the results of a part, and returns for how many of its items there is one.
func (c *call) collectResults(p *part) int {
	if p.behind && !p.Atomic { // the shard may have the policies of the others
		c.results[p.items[0]] = p.result()
		return 1
	}
	if p.Outcome != store.Decided {
		for _, i := range p.items {
			c.results[i] = p.result()
		}
		return len(p.items)
	}
	begin := len(c.replies) // earlier replies stay where they are, even if the memory has to grow
	c.replies = append(c.replies, p.Out...)
	rest := c.replies[begin:]
	for k, i := range p.items[:len(p.Requests)] {
		size := len(rest) // the last reply is truncated if it is too large
		if k < len(p.Requests)-1 {
			size = check.ReplySize(rest)
		}
		c.results[i], rest = result{reply: rest[:size]}, rest[size:]
	}
	return len(p.Requests)
}

// spread runs one request in parts. items are indexes of slots. words returns the command for some of them, and got is
// called with each result.
func (c *call) spread(r *store.Request, slots []uint16, items []int, f flags, words func(items []int) [][]byte, got func(items []int, r result)) {
	c.since = time.Now()
	for round := 0; len(items) > 0; round++ {
		if round > 1 {
			c.awaitMove()
		}
		m := c.Shards()
		for _, i := range items {
			p := c.partFor(int(m.Owner[slots[i]]))
			p.items = append(p.items, i)
		}
		for _, p := range c.parts[:c.used] {
			p.Requests = append(p.Requests, *r)
			p.Requests[0].Args = words(p.items)
		}
		items = nil
		for _, p := range c.sendParts(m, f) {
			if c.shouldRetry(p) {
				items = append(items, p.items...)
			} else {
				got(p.items, p.result())
			}
		}
		slices.Sort(items)
	}
}
