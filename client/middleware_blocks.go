package client

import (
	"context"
	"time"
)

// attributeBlocks finds out whether each block in the rows of a reply to CHECK is on the key or on the address, so that
// the right one stays denied in an outage. The row of a blocked address gets the reason that LIMITALL gives it.
func (c *Client) attributeBlocks(ctx context.Context, requests []Request, rows []any) {
	for i := range min(len(rows), len(requests)) {
		q := &requests[i].q
		if q.address == "" || fieldAt[string](rows[i], 1+reasonField) != "blocked" {
			continue
		}
		q.blockIsAmbiguous = true
		if c.isCachedBlock(q, rows[i]) {
			continue
		}
		reason, err := c.probeLimit(ctx, q.policy, q.key)
		if err != nil || isFailureModeReason(reason) {
			continue
		}
		q.blockIsAmbiguous = false
		if reason != "blocked" {
			c.dropCachedDenial(q.policy, q.key, "blocked")
			rows[i].([]any)[1+reasonField] = reasonAddress
		}
	}
}

// isCachedBlock reports whether the block in a row is the one that is cached for the check's key, or else for its address.
// A block with another end has been edited, or belongs to the other of the two.
func (c *Client) isCachedBlock(q *checkParams, row any) bool {
	seen, err := q.parseReply(row, 1)
	known, found := c.findCachedBlock(q)
	if found && known.Reason == "banned" { // a key's ban hides its address's block in the cache, but not on the server
		known, found = c.findCachedBlock(&checkParams{policy: q.policy, address: q.address})
	}
	if err != nil || !found {
		return false
	}
	if known.RetryAfter == Never || seen.RetryAfter == Never {
		return known.RetryAfter == seen.RetryAfter
	}
	return (known.RetryAfter - seen.RetryAfter).Abs() < time.Second // the end varies with the latency of the replies
}
