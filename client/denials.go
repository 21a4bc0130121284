package client

import (
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/share"
)

// note remembers a block or a ban in the server's result for a key, or its end.
func (c *Client) note(policy, key string, mode limit.Mode, r *Result) {
	if policy == "" || mode == limit.Force || (c.denials.Empty() && r.Reason != "blocked" && r.Reason != "banned") {
		return
	}
	var room [128]byte
	stored := engine.NamedKey(room[:0], []byte(policy), []byte(key))
	noteIn(&c.denials, share.Caller{Key: stored}, r)
}

// noteKey is note for a question. It leaves a block that may be the address's to noteAddress.
func (c *Client) noteKey(q *question, r *Result) {
	if q.address == "" || r.Reason != "blocked" {
		c.note(q.policy, q.key, q.mode, r)
	}
}

func noteIn(denials *share.Denials, who share.Caller, r *Result) {
	waitMs := r.RetryAfter.Milliseconds()
	if r.RetryAfter == Never {
		waitMs = -1
	}
	denials.Note(time.Now().UnixNano(), who, r.Reason, r.Limit, waitMs)
}

// isBlocked reports whether the client remembers a block of a key or an address.
func (c *Client) isBlocked(policy, key string) bool {
	_, blocked := c.findBlock(policy, key)
	return blocked
}

func (c *Client) findBlock(policy, key string) (engine.Decision, bool) {
	var room [128]byte
	stored := engine.NamedKey(room[:0], []byte(policy), []byte(key))
	d, ok := c.denials.Find(time.Now().UnixNano(), share.Caller{Key: stored})
	return d, ok && d.Reason == engine.ReasonBlocked
}

// forgetBlock drops a block that this client has ended, or it would come back in an outage. A ban stays.
func (c *Client) forgetBlock(policy, key string) {
	if c.isBlocked(policy, key) {
		c.note(policy, key, limit.Consume, &Result{Reason: "ok"})
	}
}

// denied returns the block or the ban that the server has last replied for a question's key, or the block of its address,
// if it still holds.
func (c *Client) denied(q *question) (Result, bool) {
	if q.policy == "" || q.mode == limit.Force {
		return Result{}, false
	}
	d, ok := c.denials.Find(time.Now().UnixNano(), q.pair())
	if !ok && q.address != "" {
		d, ok = c.findBlock(q.policy, q.address)
	}
	r := q.result(0, d.Limit, 0, d.WaitMs, d.ResetMs)
	r.Reason, r.remembered = d.Reason.String(), true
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
			r.Reason = c.mode.String()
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
