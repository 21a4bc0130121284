package client

import (
	"context"
	"time"
)

// Period is a key's usage of a calendar quota in one period.
type Period struct {
	// Date is the period's first day, such as 2026-11-01. It is in the policy's time zone, unless an override gives
	// the key another. For a lifetime quota it is "lifetime".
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
	// Granted is the part of Limit that comes from Grant and GrantKept.
	Granted int64
	// Overage is the part of Used that exceeded the period's allowance, which is the quota without grants. Overage
	// spends granted units, except in shadow mode.
	Overage int64
	// Settled is the part of Used that was reported as a final cost with Settle.
	Settled int64
	// SettledKnown reports whether Settled is valid. It is false without a usage history, and for a period that
	// a release before 0.6 began to record.
	SettledKnown bool
	// Kept is the current balance of units from GrantKept, and may be negative. It is 0 in past periods.
	Kept int64
}

// Usage returns a key's usage under a calendar-window policy. The current period comes first, followed by the past
// periods that the policy's HISTORY keeps, newest first. Usage needs a server, and no failure mode applies.
//
// The current period's Limit depends on the tier. Name one as in quota@pro. The default is the tier of the key's
// last check in this period.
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
		n, err := readIntegers(row, 1, 6)
		date := fieldAt[string](row, 0)
		if err != nil || date == "" {
			return nil, errUnexpectedReply
		}
		p := &periods[i]
		*p = Period{
			Date: date, Start: time.UnixMilli(n[0]).UTC(),
			Used: n[2], Limit: n[3], Remaining: n[4], Exempt: n[5],
			Granted: fieldAt[int64](row, 7), Overage: fieldAt[int64](row, 8), Kept: fieldAt[int64](row, 10),
		}
		p.Settled, p.SettledKnown = fieldAt[any](row, 9).(int64)
		if n[1] >= 0 {
			p.End = time.UnixMilli(n[1]).UTC()
		}
	}
	return periods, nil
}
