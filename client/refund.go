package client

import "context"

// Refund gives units back to a limit, up to its capacity, and returns the limit's state. It does not work on
// concurrency limits. The key has the same form as in Renew.
//
// Pass the option Of with the Result of the request that took the units. Without Of, units that have refilled since
// are given back a second time. To correct an estimate, Reserve is safer.
func (c *Client) Refund(ctx context.Context, key string, units int64, options ...Option) (Result, error) {
	q := checkParams{}
	q.applyOptions(options)
	q.cost = units
	key = c.tiers.stripKnownTier(key)
	if c.local != nil && c.local.noServer {
		return c.local.refund(key, &q)
	}
	if c.loans != nil && q.origin != nil && q.origin.Local && ctx.Err() == nil {
		if r, ok := c.tryRefundToLoan(key, &q); ok {
			return r, nil
		}
	}
	reply, err := c.do(ctx, q.appendCostAndOptions("REFUND", key)...)
	if err != nil {
		return Result{}, err
	}
	return (&checkParams{}).parseReply(reply, 0)
}
