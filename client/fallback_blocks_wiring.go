package client

import (
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/share"
)

// cacheBlockStateForCheck is cacheBlockState for a check's parameters. It skips a block of which CHECK does not say
// whether it is on the key or the address. Otherwise a blocked address could lock out any key during an outage.
func (c *Client) cacheBlockStateForCheck(q *checkParams, r *Result) {
	if !q.blockIsAmbiguous {
		c.cacheBlockState(q.policy, q.key, q.address, q.mode, r)
	}
}

// cacheBlockState records whether the server's result shows a key as blocked or banned, or an address as blocked, so
// that the client can still deny either during an outage. address may be empty.
func (c *Client) cacheBlockState(policy, key, address string, mode limit.Mode, r *Result) {
	mayChangeCache := !c.denials.Empty() || r.Reason == "blocked" || r.Reason == "banned"
	if policy == "" || mode == limit.Force || !mayChangeCache {
		return
	}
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

// dropCachedDenial deletes a key's cached block after Unblock, or its ban after Reset, so that a later outage does not
// enforce it. A cached denial with another reason stays.
func (c *Client) dropCachedDenial(policy, key, reason string) {
	if r, ok := c.findCachedBlock(&checkParams{policy: policy, key: key}); ok && r.Reason == reason {
		c.cacheBlockState(policy, key, "", limit.Consume, &Result{Reason: "ok"})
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

// enforceCachedBlock replaces the result of a server's failure mode with a cached block or ban, and reports whether
// it did. A node does not know the blocks of a shard that is down.
func (c *Client) enforceCachedBlock(q *checkParams, r *Result) bool {
	if c.denials.Empty() || !isFailureModeReason(r.Reason) {
		return false
	}
	denial, found := c.findCachedBlock(q)
	if found {
		denial.localLease = r.localLease
		*r = denial
	}
	return found
}

// overruleLimitAll returns the combined denial after enforceCachedBlock has changed one of each. If the server has
// allowed the request, its other shards have charged it. Their rows in reply then get the reason "repeat", which is
// how the server marks such charges in its own denials, so that the client cancels them.
func overruleLimitAll(all *Result, each []Result, reply any) Result {
	wait := all.RetryAfter
	for i, row := range fieldAt[[]any](reply, 3) {
		r := &each[i]
		if all.Allowed && r.Reason == "ok" {
			row.([]any)[1+reasonField] = "repeat"
		}
		r.Lease, r.taken = "", 0
		wait = longerWait(wait, r.RetryAfter)
	}
	return combineResults(each, false, wait)
}

// findCachedBlocks is like findCachedBlock, for the requests of LimitAll. It returns a nil slice if no request is
// blocked or banned. Otherwise the remaining requests are reported as allowed by the failure mode, and are not
// charged.
func (c *Client) findCachedBlocks(requests []Request) (Result, []Result) {
	found, wait, each := false, time.Duration(0), make([]Result, len(requests))
	for i := range requests {
		q := &requests[i].q
		r, ok := c.findCachedBlock(q)
		if !ok {
			r = q.failOpenOrClosed(Open)
			r.Reason = c.resolveMode(c.modeOf(q), q.policy).String()
		}
		found = found || ok
		each[i], wait = r, longerWait(wait, r.RetryAfter)
	}
	if !found {
		return Result{}, nil
	}
	return combineResults(each, false, wait), each
}
