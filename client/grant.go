package client

import "context"

// Grant adds units to the calendar quota of a key for its current period, on top of any tier or override. Under a
// lifetime quota they never expire. Units below 0 take back at most the grants of that period. A tier in policy is ignored.
//
// id names the purchase, in 1 to 128 bytes. The server counts it once within 32 days, so Grant may be called again after
// any error. added is false for a repeat, which includes Grant's own retry after a lost reply: without an error, the key
// has the units either way.
//
// Grant retries for 10 s, or for Options.Retry if that is longer, or until ctx ends. No failure mode applies. Errors
// include ErrUnavailable, ErrUnsupported, and ErrConflict if the ID was used for another amount.
func (c *Client) Grant(ctx context.Context, policy, key string, units int64, id string) (added bool, err error) {
	if err := c.checkSendable(ctx); err != nil {
		return false, err
	}
	args := []any{"GRANT", withoutTier(policy), key, units, "ID", id}
	// As in Settle, the circuit breaker is left out: a payment is worth waiting for.
	o := c.retryUntilDecided(ctx, max(paymentWindow, c.retry), func(ctx context.Context) outcome { return c.try(ctx, args) })
	return c.readFlag(&o)
}
