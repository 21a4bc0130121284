package client

import "context"

// Reset forgets the usage and the ban of a key under all tiers of a policy, as after a password reset, and reports
// whether it found either. Its blocks, overrides and leases stay. A billed quota is an error: use Grant there.
//
// The client's user needs the permission +resetlimit. No failure mode applies.
func (c *Client) Reset(ctx context.Context, policy, key string) (found bool, err error) {
	o := c.doIdempotent(ctx, "RESETLIMIT", withoutTier(policy), key)
	if o.err == nil {
		c.dropCachedDenial(policy, key, "banned")
	}
	return c.parseBoolReply(&o)
}
