package command

import (
	"fmt"
	"math"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/command/billing"
	"github.com/stint-dev/stint/server/resp"
)

// usageCommands report what keys have used of a calendar quota, for invoices.
var usageCommands = []Command{{
	Name: "usage", Group: "limits", Since: "0.4.0", Arity: 3,
	Flags: ReadOnly | Slow, FirstKey: 2, LastKey: 2, Step: 1,
	Syntax:  "policy key",
	Summary: "Shows what a key has used of a calendar quota: the current period, then the past ones that HISTORY keeps",
	Rows:    "period start_ms end_ms used limit remaining exempt granted overage settled kept",
	Traits:  Traits{Access: AccessRead, Scope: PolicyKey, Route: ByPolicyKey},
	Run:     runUsage,
}, {
	Name: "usagescan", Group: "policies", Since: "0.4.0", Arity: -3,
	Flags:   ReadOnly | Slow,
	Syntax:  "policy cursor [PERIOD date [ENDED]] [OVER percent] [PARTIAL] [READABLE] [ONLYDB] [COUNT count]",
	Summary: "Shows the usage of all keys of a calendar quota in steps, each key once",
	Reply:   "cursor percent rows",
	Traits:  Traits{Scope: FoundKeys, Route: ToEveryShard},
	Run:     runUsageScan,
}}

func runUsage(c *Ctx) {
	p, ok := c.resolvePolicy(c.Args[1], c.Args[2])
	if !ok {
		return
	}
	if !isValidPolicyKey(c.Args[1], c.Args[2]) {
		c.W.Error(ErrNamedKey(c.Args[1], c.Args[2]))
		return
	}
	if !c.requireCalendarPolicy(p) {
		return
	}
	var u engine.Usage
	key := engine.NamedKey(nil, c.Args[1], c.Args[2])
	c.Tx.Usage(p, key, &u)
	own := c.Tx.Holding(p, key).Policy
	own.Limit = p.Limit // the usage history follows the policy's period, not an override's
	for len(u.Past) > 0 && u.Past[len(u.Past)-1].End <= own.HistoryStart(c.Tx.CalendarNow()) {
		u.Past = u.Past[:len(u.Past)-1]
	}
	c.W.Array(1 + len(u.Past))
	writeUsageRow(&c.W, billing.Current(&u), u.Kept)
	for i := range u.Past {
		writeUsageRow(&c.W, billing.Past(&u, i), 0)
	}
}

// requireCalendarPolicy reports whether p is a calendar window. If not, it writes the error reply.
func (c *Ctx) requireCalendarPolicy(p *engine.Policy) bool {
	if p.Kind != limit.KindCalendar {
		c.W.Error("ERR policy " + policy.Quote(c.Args[1]) + " is a " + p.Algorithm() + ", and only a calendar-window has periods: INSPECT shows what a key has used now")
	}
	return p.Kind == limit.KindCalendar
}

// How many values writeUsage and writeUsageItems write.
const (
	usageFields = 7
	usageItems  = 3
)

// writeUsageRow writes a row of USAGE.
func writeUsageRow(w *resp.Writer, r billing.Row, kept int64) {
	w.Array(usageFields + usageItems + 1)
	writeUsage(w, r)
	writeUsageItems(w, r)
	w.Int(kept)
}

// writeExportRow writes a row of USAGESCAN.
func writeExportRow(w *resp.Writer, key []byte, r billing.Row) {
	w.Array(usageFields + 2 + usageItems)
	w.Bulk(key)
	writeUsage(w, r)
	if r.Ended {
		w.Int(1)
	} else {
		w.Int(0)
	}
	writeUsageItems(w, r)
}

func writeUsageItems(w *resp.Writer, r billing.Row) {
	w.Int(r.Granted)
	w.Int(r.Overage)
	if r.Settled < 0 {
		w.Null()
	} else {
		w.Int(r.Settled)
	}
}

func writeUsage(w *resp.Writer, r billing.Row) {
	period, end := r.Date.String(), r.End/1_000_000
	if r.End == limit.LifetimeEnd {
		period, end = "lifetime", -1
	}
	w.BulkString(period)
	for _, x := range [...]int64{r.Start / 1_000_000, end, r.Used, r.Limit, r.Remaining, r.Exempt} {
		w.Int(x)
	}
}

// maxUsageScan is the approximate maximum number of records that one USAGESCAN reads. In a cluster, the scan blocks
// decisions.
const maxUsageScan = 2000

func runUsageScan(c *Ctx) {
	cursor, ok := billing.ParseCursor(c.Args[2])
	if !ok {
		c.W.Error(ErrCursor)
		return
	}
	q, readable, ok := c.parseUsageQuery(c.Args[3:])
	if !ok {
		return
	}
	p := c.Tx.Policy(c.Args[1])
	if p == nil || policy.IsRule(p.Name) {
		c.W.Error("ERR unknown policy " + policy.Quote(c.Args[1]) + ": POLICY LIST shows their names")
		return
	}
	if !c.requireCalendarPolicy(p) {
		return
	}
	startsShard := cursor.Position == 0
	if startsShard && !c.settleDueReports(p, q.Partial) {
		return
	}
	n, hidden, rows := 0, false, resp.Writer{Proto: c.W.Proto, Max: c.W.Max}
	otherDB := c.DB
	percent, err := q.Step(c.Tx, p, &cursor, func(db uint8, key []byte, r billing.Row) {
		if !c.mayReadKey(key) {
			hidden = true
			return
		}
		if db != c.DB {
			otherDB = db
			return
		}
		n++
		writeExportRow(&rows, key[len(p.Name)+1:], r)
	})
	if err != nil {
		c.W.Error(err.Error())
		return
	}
	if hidden && !readable {
		c.W.Error("NOPERM this user may not read all keys of policy " + policy.Quote(c.Args[1]) + ": to export only the readable keys, add READABLE (stint usage --readable)")
		return
	}
	if otherDB != c.DB {
		c.W.Error(fmt.Sprintf("OTHERDB policy %s also has usage in database %d, which is missing from this export of database %d: "+
			"export each database separately with ONLYDB (stint usage --db N --only-db)", policy.Quote(c.Args[1]), otherDB, c.DB))
		return
	}
	c.W.Array(3)
	c.W.BulkString(cursor.String())
	c.W.Int(percent)
	c.W.Array(n)
	c.W.B = append(c.W.B, rows.B...)
}

// parseUsageQuery reads the options of USAGESCAN, or writes an error reply.
func (c *Ctx) parseUsageQuery(opts [][]byte) (q billing.Query, readable, ok bool) {
	q.DB, q.Count = c.DB, maxUsageScan
	for len(opts) > 0 {
		consumed := 2
		switch {
		case EqualFold(opts[0], "ENDED") && q.Dates != billing.Dates{}:
			q.Ended, consumed = true, 1
		case EqualFold(opts[0], "PARTIAL"):
			q.Partial, consumed = true, 1
		case EqualFold(opts[0], "ONLYDB"):
			q.OnlyDB, consumed = true, 1
		case EqualFold(opts[0], "READABLE"):
			readable, consumed = true, 1
		case len(opts) > 1 && EqualFold(opts[0], "PERIOD"):
			q.Dates, ok = billing.ParseDates(opts[1])
			if !ok {
				c.W.Error(ErrInvalid("period", opts[1], "a year, month or day, like 2026, 2026-11 or 2026-11-15"))
				return q, false, false
			}
		case len(opts) > 1 && EqualFold(opts[0], "OVER"):
			q.Over = c.parseIntArg("percent", opts[1], 0, math.MaxInt32)
		case len(opts) > 1 && EqualFold(opts[0], "COUNT"):
			q.Count = int(min(c.parseIntArg("count", opts[1], 1, limit.MaxUnits), maxUsageScan))
		default:
			c.W.Error(ErrSyntax)
			return q, false, false
		}
		opts = opts[consumed:]
		if c.takeArgRejected() {
			return q, false, false
		}
	}
	return q, readable, true
}
