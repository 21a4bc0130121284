package billing

import (
	"fmt"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// settlementTime is how long after its end a period's usage is not final. It is the default TTL of a reservation and
// of a billed receipt, within which a settlement or a cancellation still corrects the period.
const settlementTime = 10 * time.Minute

// finalityCheck finds the end of the last period that one step of a scan selects, so that an export by date has no
// row that can still change.
type finalityCheck struct {
	query   *Query
	policy  *engine.Policy
	began   int64 // see Cursor.Began; rows are read from then on, so their periods must be final by then
	lastEnd int64 // Unix ns; 0 if no period is selected
}

// newFinalityCheck returns a finalityCheck that has already checked the policy's own calendar, which applies to the
// keys that are not stored yet.
func (q *Query) newFinalityCheck(p *engine.Policy, began int64) finalityCheck {
	c := finalityCheck{query: q, policy: p, began: began}
	switch {
	case !q.wantsFinalUsage():
	case !q.Ended:
		c.lastEnd = q.Dates.lastPeriodBegun(&p.Policy).End
	case p.CalendarEdited() <= q.Dates.last: // after a later edit, only the keys know in which zone the dates ended
		c.lastEnd = q.Dates.endIn(p)
	}
	return c
}

// addKey checks a key's selected periods, which follow its own billing day and time zone. A running period counts
// even if it has no usage yet.
func (c *finalityCheck) addKey(tx *engine.Tx, key []byte, u *engine.Usage) {
	q := c.query
	if !q.wantsFinalUsage() {
		return
	}
	c.addPeriod(&u.Current)
	for i := range u.Past {
		c.addPeriod(&u.Past[i])
	}
	mayRenewWithinDates := u.Current.End < q.Dates.end+int64(24*time.Hour) // in any time zone
	if !q.Ended && mayRenewWithinDates {
		own := tx.Holding(c.policy, key).Policy
		own.Limit = c.policy.Limit // usage history follows the policy's period, not an override's
		if next := q.Dates.lastPeriodBegun(&own); next.Start >= u.Current.End {
			c.lastEnd = max(c.lastEnd, next.End)
		}
	}
}

func (c *finalityCheck) addPeriod(p *engine.Period) {
	if c.query.selectsPeriod(p, c.began) {
		c.lastEnd = max(c.lastEnd, p.End)
	}
}

// err returns an error if a selected period is running, or has ended less than settlementTime ago.
func (c *finalityCheck) err() error {
	switch {
	case c.began < c.lastEnd:
		return fmt.Errorf("ERR a period that began in %s runs until %s, so its usage can still grow: for invoices, add ENDED (stint usage --ended), "+
			"which selects the periods that ended in %[1]s; for the usage so far, omit PERIOD (--period), or add PARTIAL (--partial), which also ignores gaps", c.query.Dates.text, formatTime(c.lastEnd))
	case c.lastEnd > 0 && c.began < c.lastEnd+int64(settlementTime):
		return fmt.Errorf("ERR the last requests of %s may not be settled yet, so the export could bill their estimates: %s",
			c.query.Dates.text, retryAdvice(c.lastEnd))
	}
	return nil
}

// wantsFinalUsage reports whether the export must fail unless its rows are complete and can no longer change.
func (q *Query) wantsFinalUsage() bool { return q.Dates != Dates{} && !q.Partial }

// lastPeriodBegun returns the last period of p that begins within d, or the zero value.
func (d Dates) lastPeriodBegun(p *policy.Policy) limit.CalendarLimit {
	last := periodContaining(p, d.last)
	if !d.contains(p.Zone.Date(last.Start)) {
		return limit.CalendarLimit{}
	}
	return last
}

// endIn returns the end of d's last day in p's time zone, in Unix ns.
func (d Dates) endIn(p *engine.Policy) int64 { return p.Zone.Start(d.last.Next()) }

// retryAdvice says when the periods that end at end (Unix ns) can be exported.
func retryAdvice(end int64) string {
	return "try again at " + formatTime(end+int64(settlementTime)) + ", by the server's clock"
}

func formatTime(t int64) string { return time.Unix(0, t).UTC().Format(time.RFC3339) }
