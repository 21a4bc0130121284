package client

import (
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/share"
)

// note remembers a block or a ban in the server's result for a key, or its end.
func (c *Client) note(policy, key string, mode limit.Mode, r *Result) {
	if policy != "" && mode != limit.Force && c.mayChangeDenials(r) {
		c.noteDenial(policy, key, "", r)
	}
}

// noteReply is note for a question, which may have an address.
func (c *Client) noteReply(q *question, r *Result) {
	if q.policy == "" || q.mode == limit.Force || !c.mayChangeDenials(r) {
		return
	}
	if q.byCHECK && q.address != "" && r.Reason == "blocked" {
		return // or a blocked address could take down any key for an outage
	}
	c.noteDenial(q.policy, q.key, q.address, r)
}

func (c *Client) mayChangeDenials(r *Result) bool {
	return !c.denials.Empty() || r.Reason == "blocked" || r.Reason == "banned"
}

func (c *Client) noteDenial(policy, key, address string, r *Result) {
	reason, waitMs := r.Reason, r.RetryAfter.Milliseconds()
	if r.byAddress {
		reason = reasonAddress
	}
	if r.RetryAfter == Never {
		waitMs = -1
	}
	var room [128]byte
	stored := engine.NamedKey(room[:0], []byte(policy), []byte(key))
	c.denials.Note(time.Now().UnixNano(), share.Caller{Key: stored, UnlessBlocked: parseAddress(address)}, reason, r.Limit, waitMs)
}

// forgetBlock drops a block that this client has ended, or it would come back in an outage. A ban stays.
func (c *Client) forgetBlock(policy, key string) {
	if r, ok := c.denied(&question{policy: policy, key: key}); ok && r.Reason == "blocked" {
		c.note(policy, key, limit.Consume, &Result{Reason: "ok"})
	}
}

// denied returns the block or the ban that the server has last replied for a question's key, or the block of its address,
// if it still holds.
func (c *Client) denied(q *question) (Result, bool) {
	if q.policy == "" || q.mode == limit.Force {
		return Result{}, false
	}
	d, ok := c.denials.Find(time.Now().UnixNano(), share.Caller{Key: q.name(), UnlessBlocked: parseAddress(q.address)})
	r := q.result(0, d.Limit, 0, d.WaitMs, d.ResetMs)
	r.Reason = d.Reason.String()
	return r, ok
}

// deniedAll is denied for LimitAll. The other requests are allowed by the mode, and nothing is taken for them.
// Without results, none is denied.
func (c *Client) deniedAll(requests []Request) (Result, []Result) {
	first, wait, each := -1, time.Duration(0), make([]Result, len(requests))
	for i := range requests {
		q := &requests[i].q
		r, ok := c.denied(q)
		if !ok {
			r = q.outright(Open)
			r.Reason = c.modeFor(q.policy).String()
		} else if first < 0 {
			first = i
		}
		each[i], wait = r, time.Duration(max(uint64(wait), uint64(r.RetryAfter))) // Never, which is −1, is the longest
	}
	if first < 0 {
		return Result{}, nil
	}
	return together(each, false, first, wait), each
}
