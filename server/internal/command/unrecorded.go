package command

import (
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/unrecorded"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/command/billing"
)

// unrecordedCommands are in the "limits" group, so that the ACL users of existing sidecars may run UNRECORDED ADD.
var unrecordedCommands = []Command{{
	Name: "unrecorded", Group: "limits", Since: "0.5.0", Arity: -2,
	Summary: "Counts the usage that is in no history, because a failure mode allowed it or it was settled too late",
	Sub: []Command{{
		Name: "get", Arity: -3, Flags: ReadOnly | Slow,
		Syntax:  "policy [PERIOD date [ENDED]]",
		Summary: "Shows how many requests a failure mode has allowed in a period, and how many settlements came too late",
		Reply:   "first_day last_day allowed allowed_units offered late late_units late_next_day",
		Traits:  Traits{Access: AccessRead, Scope: WholePolicy, Route: ByPolicyName},
		Run:     runUnrecordedGet,
	}, {
		Name: "add", Arity: 11, Flags: Write | Fast,
		Syntax:  "policy source sequence time_ms allowed allowed_units offered late late_units",
		Summary: "Stores the counts of a node or a sidecar, once",
		Traits:  Traits{Access: AccessReadWrite, Scope: WholePolicy, Route: ByPolicyName},
		Run:     runUnrecordedAdd,
	}},
}}

func runUnrecordedGet(c *Ctx) {
	q, _, ok := c.parseUsageQuery(c.Args[3:])
	if !ok {
		return
	}
	p := c.Tx.Policy(c.Args[2])
	if p == nil || !p.IsBilled() {
		c.W.Null()
		return
	}
	first, last := q.Days(p, c.Tx.CalendarNow())
	if p.IsLifetime() { // a lifetime quota has no last day
		last = min(last, p.Zone.Date(c.Tx.CalendarNow()))
	}
	sum, after := engine.UnrecordedOf(c.Tx).Sum(p, first, last)
	c.W.Array(3 + len(sum.Fields()))
	c.W.BulkString(first.String())
	c.W.BulkString(last.String())
	for _, n := range sum.Fields() {
		c.W.Int(*n)
	}
	c.W.Int(after.Late)
}

func runUnrecordedAdd(c *Ctx) {
	if !c.validateID(c.Args[3], false) {
		return
	}
	d := unrecorded.Delivery{
		DB:     c.DB,
		Policy: string(c.Args[2]),
		Seq:    c.parseIntArg("sequence", c.Args[4], 1, limit.MaxUnits),
		At:     c.parseIntArg("time_ms", c.Args[5], 0, limit.MaxTime/1_000_000) * 1_000_000,
	}
	for i, n := range d.Fields() {
		*n = c.parseIntArg("count", c.Args[6+i], 0, limit.MaxUnits)
	}
	if c.takeArgRejected() {
		return
	}
	err := engine.UnrecordedOf(c.Tx).Store(c.Args[3], d)
	if err != nil {
		c.W.Error(ErrEngine(err))
		return
	}
	c.W.Simple("OK")
}

// countUnrecordedUsage counts the usage that a failure mode has allowed in a check. In an outage it does nothing,
// because the fallback does the counting.
func (c *Ctx) countUnrecordedUsage(parsed *check.Check, rows []check.Row) {
	if c.Tx != nil {
		billing.CountUnbilledRows(c.Tx, parsed, rows)
	}
}
