package client

import (
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/share"
)

// cacheBlockState remembers a block or a ban in the server's result for a key, or its end.
func (c *Client) cacheBlockState(policy, key string, mode limit.Mode, r *Result) {
	if policy != "" && mode != limit.Force && c.mayChangeBlockCache(r) {
		c.updateBlockCache(policy, key, "", r)
	}
}

// cacheBlockStateForCheck is note for a question, which may have an address.
func (c *Client) cacheBlockStateForCheck(q *question, r *Result) {
	if q.policy == "" || q.mode == limit.Force || !c.mayChangeBlockCache(r) {
		return
	}
	if q.byCHECK && q.address != "" && r.Reason == "blocked" {
		return // or a blocked address could take down any key for an outage
	}
	c.updateBlockCache(q.policy, q.key, q.address, r)
}

func (c *Client) mayChangeBlockCache(r *Result) bool {
	return !c.denials.Empty() || r.Reason == "blocked" || r.Reason == "banned"
}

func (c *Client) updateBlockCache(policy, key, address string, r *Result) {
	reason, waitMs := r.Reason, r.RetryAfter.Milliseconds()
	if r.byAddress {
		reason = reasonAddress
	}
	if r.RetryAfter == Never {
		waitMs = -1
	}
	var buf [128]byte
	stored := engine.NamedKey(buf[:0], []byte(policy), []byte(key))
	c.denials.Note(time.Now().UnixNano(), share.Caller{Key: stored, UnlessBlocked: parseAddress(address)}, reason, r.Limit, waitMs)
}

// dropCachedBlock drops a block that this client has ended, or it would come back in an outage. A ban stays.
func (c *Client) dropCachedBlock(policy, key string) {
	if r, ok := c.findCachedBlock(&question{policy: policy, key: key}); ok && r.Reason == "blocked" {
		c.cacheBlockState(policy, key, limit.Consume, &Result{Reason: "ok"})
	}
}

// findCachedBlock returns the block or the ban that the server has last replied for a question's key, or the block of its address,
// if it still holds.
func (c *Client) findCachedBlock(q *question) (Result, bool) {
	if q.policy == "" || q.mode == limit.Force {
		return Result{}, false
	}
	d, ok := c.denials.Find(time.Now().UnixNano(), share.Caller{Key: q.counterKey(), UnlessBlocked: parseAddress(q.address)})
	r := q.newResult(0, d.Limit, 0, d.WaitMs, d.ResetMs)
	r.Reason = d.Reason.String()
	return r, ok
}

// findCachedBlocks is denied for LimitAll. The other requests are allowed by the mode, and nothing is taken for them.
// Without results, none is denied.
func (c *Client) findCachedBlocks(requests []Request) (Result, []Result) {
	first, wait, each := -1, time.Duration(0), make([]Result, len(requests))
	for i := range requests {
		q := &requests[i].q
		r, ok := c.findCachedBlock(q)
		if !ok {
			r = q.failOpenOrClosed(Open)
			r.Reason = c.failureModeFor(q.policy).String()
		} else if first < 0 {
			first = i
		}
		each[i], wait = r, time.Duration(max(uint64(wait), uint64(r.RetryAfter))) // Never, which is −1, is the longest
	}
	if first < 0 {
		return Result{}, nil
	}
	return combineResults(each, false, first, wait), each
}
