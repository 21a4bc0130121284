// Package unbilled finds the limits that a failure mode has allowed in the reply to a check. Their usage is in no history,
// so they go into the node's unrecorded.Tally. Whoever gives the client its answer counts it.
package unbilled

import (
	"slices"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/engine/unrecorded"
	"github.com/stint-dev/stint/server/internal/check"
)

// isRequestAllowed reports whether the request runs.
func isRequestAllowed(c *check.Check, rows []check.Row) bool {
	stops := func(r check.Row) bool { return r.Allowed == 0 || r.Reason == check.ReasonError }
	return c.Mode != limit.Peek && len(rows) == len(c.Limits) && !slices.ContainsFunc(rows, stops)
}

// usageForLimit returns those of limit i of a request that passes. ok is false if it has taken no units.
func usageForLimit(c *check.Check, rows []check.Row, i int) (n unrecorded.Counts, ok bool) {
	units := c.Limits[i].Cost
	if c.Mode == limit.AtMost {
		units = rows[i].Allowed
	}
	return unrecorded.Counts{Allowed: 1, AllowedUnits: units}, units > 0 && c.Limits[i].Handling != check.Refund
}

// CountRows counts the limits of a check that the store itself has left to a failure mode, as for lack of memory.
func CountRows(tx *engine.Tx, c *check.Check, rows []check.Row) {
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

// Answer is a reply that was made without the store. None of its limits is recorded, not even an exempt one.
type Answer struct {
	Command check.Command
	Request *store.Request
	Reply   []byte
	Offered bool // see unrecorded.Counts

	// KnowsGrants says that the state tells which policies have grants. A sidecar's does not.
	KnowsGrants bool
}

// mayBeBilled leaves a doubt to the store, which drops the counts of a policy that is not billed.
func (a Answer) mayBeBilled(p *engine.Policy) bool {
	return p.IsBilled() || (!a.KnowsGrants && p.Kind == limit.KindCalendar)
}

// Count counts the answer. now is the time of decisions, unix ns.
func (a Answer) Count(state *engine.Keyspace, now int64) {
	if a.Command == check.NoCommand {
		return
	}
	var buf [8]check.Row
	reader := check.NewReader(a.Reply)
	rows, err := reader.Rows(a.Command, buf[:0])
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
		case p == nil && policy.CheckName(name) == nil: // a node that has started in the outage; the store will know
			state.Unrecorded().Add(unrecorded.Bucket{DB: a.Request.DB, Policy: string(name), At: tx.CalendarNow()}, n, false)
		}
	}
}
