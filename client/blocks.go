package client

import (
	"context"
	"errors"
	"net/netip"
	"time"

	callers "github.com/stint-dev/stint/engine/caller"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/share"
)

// A reply to a check with UNLESSBLOCKED does not say whether the key or the address is blocked. In an outage that matters:
// a blocked address must not pass with another key, nor take down a key that it has sent. The block of an address is
// remembered like that of a key with its text, which the server takes for the same.

// traceAgain is after how long the server may be asked again about the same key from the same address.
const traceAgain = 10 * time.Second

// pair names the question's key from its address alone.
func (q *question) pair() share.Caller {
	pair := share.Caller{Key: q.name()}
	if a, ok := callers.ParseAddress(q.address); ok {
		pair.From = netip.PrefixFrom(a, a.BitLen())
	}
	return pair
}

// noteAddress remembers what the server's result says about the address of a question. note has the rest.
func (c *Client) noteAddress(ctx context.Context, q *question, r *Result) {
	switch r.Reason {
	case "blocked":
		if !r.Local { // the refusal of a loan is about its key
			c.traceBlock(ctx, q, r)
		}
	case "ok", "exempt", "quota", "reduced":
		if !c.denials.Empty() {
			noteIn(&c.denials, q.pair(), r)
			c.forgetBlock(q.policy, q.address)
		}
	}
}

// traceBlock finds out whose block has denied a question, and remembers it. Neither a flood of keys from a blocked
// address nor a blocked key that keeps trying causes further requests.
func (c *Client) traceBlock(ctx context.Context, q *question, r *Result) {
	pair := q.pair()
	_, traced := c.traced.Find(time.Now().UnixNano(), pair)
	if traced || c.isBlocked(q.policy, q.address) {
		return
	}
	noteIn(&c.traced, pair, &Result{Reason: "blocked", RetryAfter: traceAgain})
	ctx = context.WithoutCancel(ctx) // or hanging up would keep the block from being remembered
	ofKey, ok := c.peekAside(ctx, q.policy, q.key)
	if !ok {
		noteIn(&c.denials, pair, r)
		return
	}
	c.note(q.policy, q.key, limit.Peek, &ofKey)
	if ofKey.Reason != "blocked" {
		c.note(q.policy, q.address, limit.Peek, r)
		return
	}
	ofAddress, ok := c.peekAside(ctx, q.policy, q.address)
	if ok && ofAddress.Reason == "blocked" {
		c.note(q.policy, q.address, limit.Peek, &ofAddress)
	}
}

// peekAside returns the server's decision on a key without an address. It charges nothing, and is no decision in Stats.
func (c *Client) peekAside(ctx context.Context, policy, key string) (Result, bool) {
	q := question{policy: policy, key: key}
	o := c.try(ctx, []any{"LIMIT", policy, key, 0, "PEEK"})
	r, err := q.read(o.reply, 0)
	if errors.Is(o.err, ErrNoPermission) { // middleware with several limits needs only +limitall
		o = c.try(ctx, []any{"LIMITALL", policy, key, 0})
		r, _, err = parseAll([]Request{{q}}, o.reply, time.Time{})
	}
	return r, err == nil && !byFailureMode(r.Reason)
}
