package client

import (
	"context"
	"time"
)

// Period is what a key has used of a calendar quota in one period.
type Period struct {
	// Date is the day on which it begins in the policy's time zone, like 2026-11-01. For a lifetime quota it is "lifetime".
	Date string
	// It lasts from Start until just before End. Both are in UTC. A lifetime quota has no end, so its End is the zero Time.
	Start, End time.Time
	// Used are the units to bill, with those of Exempt, and with estimates that are not settled.
	Used int64
	// Limit is the key's quota with its grants, and Remaining what is left of it; below 0 after Force or a higher settled cost.
	Limit, Remaining int64
	// Exempt are the units that were used under an exemption.
	Exempt int64
}

// Usage returns what a key has used of a calendar-window policy: the current period, and then the past ones that the
// policy's HISTORY keeps, newest first. It needs a server, and no failure mode applies.
//
// The current Limit is that of the tier in policy, or without one that of the key's last check.
func (c *Client) Usage(ctx context.Context, policy, key string) ([]Period, error) {
	o := c.doIdempotent(ctx, "USAGE", policy, key)
	if o.err != nil {
		return nil, o.err
	}
	rows, _ := o.reply.([]any)
	if len(rows) == 0 {
		return nil, errReply
	}
	periods := make([]Period, len(rows))
	for i, row := range rows {
		_, n, err := integers(row, 1, 6)
		if err != nil {
			return nil, err
		}
		date, ok := row.([]any)[0].(string)
		if !ok {
			return nil, errReply
		}
		periods[i] = Period{
			Date: date, Start: time.UnixMilli(n[0]).UTC(),
			Used: n[2], Limit: n[3], Remaining: n[4], Exempt: n[5],
		}
		if n[1] >= 0 {
			periods[i].End = time.UnixMilli(n[1]).UTC()
		}
	}
	return periods, nil
}
