package client

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/stint-dev/stint/client/borrow"
	"github.com/stint-dev/stint/client/internal/reply"
	"github.com/stint-dev/stint/engine/limit"
)

// tryLimitFromLoan decides a Limit call from borrowed tokens, and fills r. If it returns false, nothing was
// charged.
func (c *Client) tryLimitFromLoan(ctx context.Context, r *Result, policy, key string, options []Option) (ok bool) {
	var q borrow.Request
	q.Policy, q.Key.Key, q.Cost, ok = policy, key, 1, true
	if len(options) > 0 {
		var m limit.Mode
		q.Cost, m, ok = termsIfPlain(options)
		ok = ok && m == limit.Consume
	}
	if !ok || ctx.Err() != nil || !c.loans.Take(&q) {
		return false
	}
	r.fillFromLoan(&q)
	c.watchUsedPolicy(policy)
	c.cacheBlockState(policy, key, "", limit.Consume, r)
	return true
}

// fillFromLoan copies a decision made from borrowed tokens into r, which must be the zero value.
func (r *Result) fillFromLoan(q *borrow.Request) {
	r.fillFromDecision(&q.Result, q.Cost, limit.Consume)
	r.Local = true
	if !r.Allowed {
		r.Reason = q.Reason.String()
	}
	r.taken, r.sentAt, r.loanPolicy = r.Granted, q.At, q.Policy
	r.onlyBlocks = q.OnlyBlocks
}

// tryRefundToLoan refunds borrowed tokens whose use has not been reported to the server yet. If it returns false,
// nothing was refunded.
func (c *Client) tryRefundToLoan(key string, q *checkParams) (r Result, ok bool) {
	key, ok = strings.CutPrefix(key, withoutTier(q.origin.loanPolicy)+":")
	if !ok {
		return r, false
	}
	back := borrow.Request{Key: borrow.Key{Policy: q.origin.loanPolicy, Key: key}, Cost: min(q.cost, q.refundOf.Units), At: q.origin.sentAt}
	back.OnlyBlocks = q.origin.onlyBlocks
	if ok = c.loans.Refund(&back); ok {
		r.fillFromDecision(&back.Result, 0, limit.Consume)
		r.Local = true
	}
	return r, ok
}

// tryLimitAllFromLoans decides a LimitAll call from borrowed tokens. If it returns a nil slice, nothing was
// charged.
func (c *Client) tryLimitAllFromLoans(ctx context.Context, requests []Request) (Result, []Result) {
	var few [4]borrow.Request
	all := few[:0]
	for i := range requests {
		q := &requests[i].q
		if !q.hasOnlyCost() {
			return Result{}, nil
		}
		all = append(all, borrow.Request{Key: borrow.Key{Policy: q.policy, Key: q.key}, Cost: q.cost})
		if q.address != "" {
			all[i].From, all[i].OnlyBlocks = q.address, true
		}
	}
	if ctx.Err() != nil || !c.loans.TakeAll(all) {
		return Result{}, nil
	}
	first := slices.IndexFunc(all, func(q borrow.Request) bool { return q.Allowed == 0 })
	each, wait := make([]Result, len(all)), time.Duration(0)
	for i := range each {
		r := &each[i]
		r.fillFromLoan(&all[i])
		if first >= 0 {
			r.taken = 0
		}
		c.watchUsedPolicy(all[i].Policy)
		c.cacheBlockState(all[i].Policy, all[i].Key.Key, "", limit.Consume, r)
		wait = longerWait(wait, r.RetryAfter)
	}
	whole := combineResults(each, first < 0, wait)
	whole.Local = true
	return whole, each
}

// sendBorrowCommands implements borrow.Send. The commands bypass the call counts in Stats, the circuit breaker and
// the failure mode.
func (c *Client) sendBorrowCommands(ctx context.Context, commands [][]string) []any {
	replies := make([]any, len(commands))
	if c.direct != nil {
		for i, args := range commands {
			replies[i] = toBorrowReply(c.direct.execUncounted(ctx, args))
		}
		return replies
	}
	at := c.currentNode.Load()
	pipe := c.nodes[int(at)%len(c.nodes)].Pipeline()
	sent := make([]*redis.Cmd, len(commands))
	for i, args := range commands {
		sent[i] = pipe.Do(ctx, toAnySlice(args)...)
	}
	_, _ = pipe.Exec(ctx) // errors are read from each command below
	for i, cmd := range sent {
		replies[i] = toBorrowReply(cmd.Result())
	}
	if replies[len(replies)-1] == nil {
		c.currentNode.CompareAndSwap(at, at+1)
	}
	return replies
}

// toBorrowReply converts a command's result to the form that borrow.Send returns.
func toBorrowReply(value any, err error) any {
	switch kind := reply.KindOf(err); {
	case kind == reply.None:
		return value
	case kind.IsOutage():
		return nil
	}
	return borrow.Refusal(err.Error())
}
