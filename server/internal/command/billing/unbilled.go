package billing

import (
	"slices"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/engine/unrecorded"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/resp"
)

// This file counts the usage that failure modes have allowed. Such usage is missing from the usage history, so it is
// added to the node's unrecorded.Tally instead. The node that gives the client its final reply does the counting.

// isRequestAllowed reports whether every limit allowed the request. It is false for PEEK.
func isRequestAllowed(c *check.Check, rows []check.Row) bool {
	stops := func(r check.Row) bool { return r.Allowed == 0 || r.Reason == check.ReasonError }
	return c.Mode != limit.Peek && len(rows) == len(c.Limits) && !slices.ContainsFunc(rows, stops)
}

// usageForLimit returns the counts for limit i of an allowed request. ok is false if the limit consumed no units.
func usageForLimit(c *check.Check, rows []check.Row, i int) (n unrecorded.Counts, ok bool) {
	units := c.Limits[i].Cost
	if c.Mode == limit.AtMost {
		units = rows[i].Allowed
	}
	return unrecorded.Counts{Allowed: 1, AllowedUnits: units}, units > 0 && c.Limits[i].Handling != check.Refund
}

// CountUnbilledRows tallies the limits of a check for which the store itself applied a failure mode, for example for lack
// of memory.
func CountUnbilledRows(tx *engine.Tx, c *check.Check, rows []check.Row) {
	if tx.Preparing() || !isRequestAllowed(c, rows) {
		return
	}
	for i := range rows {
		n, ok := usageForLimit(c, rows, i)
		p := tx.Policy(check.PolicyName(c.Limits[i].Policy))
		if ok && rows[i].Reason.IsFailureMode() && p != nil && p.IsBilled() {
			engine.UnrecordedOf(tx).Tally(p, n)
		}
	}
}

// FallbackReply is a fallback reply, produced without the store. No usage was recorded for any of its limits, including
// exempt ones.
type FallbackReply struct {
	Command check.Command
	Request *store.Request
	Reply   []byte
	Offered bool // the client was told to try another node; see unrecorded.Counts.Offered

	// KnowsGrants is true if the local keyspace records which policies have grants. It is false on a sidecar.
	KnowsGrants bool
}

// mayBeBilled reports whether usage under p may be billed. False positives are harmless, because the store drops
// the counts of unbilled policies.
func (a FallbackReply) mayBeBilled(p *engine.Policy) bool {
	return p.IsBilled() || (!a.KnowsGrants && p.Kind == limit.KindCalendar)
}

// Count adds the usage that the reply allowed to the tally. now is the decision time in Unix nanoseconds.
func (a FallbackReply) Count(state *engine.Keyspace, now int64) {
	if a.Command == check.NoCommand {
		return
	}
	var buf [8]check.Row
	reader := resp.NewCursor(a.Reply)
	rows, err := check.ReadRows(&reader, a.Command, buf[:0])
	if err != nil {
		return
	}
	c := check.Parse(a.Command, a.Request.Args)
	defer c.Free()
	if !isRequestAllowed(c, rows) {
		return
	}
	var tx engine.Tx
	state.BeginInto(&tx, now)
	defer tx.End()
	tx.Select(a.Request.DB)
	for i := range rows {
		n, ok := usageForLimit(c, rows, i)
		if a.Offered {
			n.Offered = 1
		}
		name := check.PolicyName(c.Limits[i].Policy)
		switch p := tx.Policy(name); {
		case !ok:
		case p != nil && a.mayBeBilled(p):
			engine.UnrecordedOf(&tx).Tally(p, n)
		case p == nil && policy.CheckName(name) == nil: // a node started during the outage may lack the policy; let the store decide
			state.Unrecorded().Add(unrecorded.Bucket{DB: a.Request.DB, Policy: string(name), At: tx.CalendarNow()}, n, false)
		}
	}
}
