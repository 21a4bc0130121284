package client

import (
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/share"
)

// cacheBlockState records whether the server's result shows a key as blocked or banned, so that the client can
// still deny the key during an outage.
func (c *Client) cacheBlockState(policy, key string, mode limit.Mode, r *Result) {
	if policy != "" && mode != limit.Force && c.mayChangeBlockCache(r) {
		c.updateBlockCache(policy, key, "", r)
	}
}

// cacheBlockStateForCheck is like cacheBlockState, but also handles a block of the check's client address.
func (c *Client) cacheBlockStateForCheck(q *checkParams, r *Result) {
	if q.policy == "" || q.mode == limit.Force || !c.mayChangeBlockCache(r) {
		return
	}
	if q.byCHECK && q.address != "" && r.Reason == "blocked" {
		// Do not cache this block, because CHECK does not say whether it is on the key or the address. Otherwise a
		// blocked address could lock out any key during an outage.
		return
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

// dropCachedBlock deletes a key's cached block after Unblock, so that the block is not enforced in a later outage.
// A cached ban stays.
func (c *Client) dropCachedBlock(policy, key string) {
	if r, ok := c.findCachedBlock(&checkParams{policy: policy, key: key}); ok && r.Reason == "blocked" {
		c.cacheBlockState(policy, key, limit.Consume, &Result{Reason: "ok"})
	}
}

// findCachedBlock returns a denial if the cache has an unexpired block or ban of the check's key, or an unexpired
// block of its address.
func (c *Client) findCachedBlock(q *checkParams) (Result, bool) {
	if q.policy == "" || q.mode == limit.Force {
		return Result{}, false
	}
	d, ok := c.denials.Find(time.Now().UnixNano(), share.Caller{Key: q.counterKey(), UnlessBlocked: parseAddress(q.address)})
	r := q.newResult(0, d.Limit, 0, d.WaitMs, d.ResetMs)
	r.Reason = d.Reason.String()
	return r, ok
}

// findCachedBlocks is like findCachedBlock, for the requests of LimitAll. It returns a nil slice if no request is
// blocked or banned. Otherwise the remaining requests are reported as allowed by the failure mode, and are not
// charged.
func (c *Client) findCachedBlocks(requests []Request) (Result, []Result) {
	first, wait, each := -1, time.Duration(0), make([]Result, len(requests))
	for i := range requests {
		q := &requests[i].q
		r, ok := c.findCachedBlock(q)
		if !ok {
			r = q.failOpenOrClosed(Open)
			r.Reason = c.resolveMode(c.modeOf(q), q.policy).String()
		} else if first < 0 {
			first = i
		}
		each[i], wait = r, time.Duration(max(uint64(wait), uint64(r.RetryAfter))) // compared as unsigned, so that Never (−1) is the longest wait
	}
	if first < 0 {
		return Result{}, nil
	}
	return combineResults(each, false, first, wait), each
}
