package client

import (
	"context"
	"time"
)

// Period is what a key has used of a calendar quota in one period.
type Period struct {
	// Date is the day on which the period begins in the policy's time zone, like 2026-11-01. For a lifetime quota
	// it is "lifetime".
	Date string
	// The period lasts from Start until just before End. Both are in UTC. A lifetime quota has no end, so its End
	// is the zero Time.
	Start, End time.Time
	// Used is the number of units to bill. It includes Exempt, and estimates that are not settled.
	Used int64
	// Limit is the key's quota including grants, and Remaining is the unused part. Remaining can be negative after
	// Force or a higher settled cost. After a downgrade, Used and Remaining need not add up to Limit.
	Limit, Remaining int64
	// Exempt are the units that were used under an exemption.
	Exempt int64

	// The following fields are zero until every node runs stint 0.6.

	// Granted is the part of Limit that comes from grants, including kept ones.
	Granted int64
	// Overage is the part of Used that the allowance did not cover. Grants pay for it.
	Overage int64
	// Settled is the part of Used whose final cost came by a settlement.
	Settled int64
	// SettledKnown reports whether Settled is valid. It is false without a usage history, and for a period that
	// began before every node ran stint 0.6.
	SettledKnown bool
	// Kept is the current balance of units from GrantKept, and may be negative. It is 0 in past periods.
	Kept int64
}

// Usage returns what a key has used of a calendar-window policy: the current period, and then the past ones that
// the policy's HISTORY keeps, newest first. It needs a server, and no failure mode applies.
//
// If policy names a tier, that tier determines the current period's Limit. Otherwise the key's last check in this
// period does.
func (c *Client) Usage(ctx context.Context, policy, key string) ([]Period, error) {
	o := c.doIdempotent(ctx, "USAGE", policy, key)
	if o.err != nil {
		return nil, o.err
	}
	rows, _ := o.reply.([]any)
	if len(rows) == 0 {
		return nil, errUnexpectedReply
	}
	periods := make([]Period, len(rows))
	for i, row := range rows {
		rest, n, err := readIntegers(row, 1, 6)
		if err != nil {
			return nil, err
		}
		date, ok := row.([]any)[0].(string)
		if !ok {
			return nil, errUnexpectedReply
		}
		periods[i] = Period{
			Date: date, Start: time.UnixMilli(n[0]).UTC(),
			Used: n[2], Limit: n[3], Remaining: n[4], Exempt: n[5],
		}
		if n[1] >= 0 {
			periods[i].End = time.UnixMilli(n[1]).UTC()
		}
		if len(rest) >= 4 {
			p := &periods[i]
			p.Granted, _ = rest[0].(int64)
			p.Overage, _ = rest[1].(int64)
			p.Settled, p.SettledKnown = rest[2].(int64)
			p.Kept, _ = rest[3].(int64)
		}
	}
	return periods, nil
}
