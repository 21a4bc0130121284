package billing

import (
	"cmp"
	"slices"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
)

// addIdlePeriods adds to u.Past the selected periods in which the key held carried-over grant units but had no
// requests or new grants. Such periods are not stored, so they are reconstructed from the Carried field of the next
// stored period.
func (q *Query) addIdlePeriods(tx *engine.Tx, p *engine.Policy, key []byte, u *engine.Usage, began int64) {
	onlyCurrent := q.Dates == Dates{} && began >= u.Current.Start
	if p.History == 0 || onlyCurrent {
		return
	}
	recorded := len(u.Past)
	next := u.Current
	for i := range recorded + 1 {
		previous := engine.Period{Limit: next.Limit, Granted: next.Granted} // used if no earlier period is retained
		if i < recorded {
			previous = u.Past[i]
		}
		if next.Carried > 0 && previous.End < next.Start {
			visitIdlePeriods(tx, p, key, &previous, &next, func(idle engine.Period) {
				if q.selectsPeriod(&idle, began) {
					u.Past = append(u.Past, idle)
				}
			})
		}
		next = previous
	}
	if len(u.Past) > recorded {
		slices.SortFunc(u.Past, func(a, b engine.Period) int { return cmp.Compare(b.Start, a.Start) })
	}
}

// visitIdlePeriods calls visit for each period between the stored periods previous and next. Each visited period
// gets the previous period's allowance. Periods that the policy has not retained are skipped, because they may have
// had usage.
func visitIdlePeriods(tx *engine.Tx, p *engine.Policy, key []byte, previous, next *engine.Period, visit func(engine.Period)) {
	own := tx.Holding(p, key).Policy
	own.Limit = p.Limit // usage history follows the policy's period, not an override's
	gapBegan, gapEnded, _ := p.HistoryGap(tx.CalendarNow())
	allowance := max(previous.Limit-previous.Granted, 0)
	idle := engine.Period{Start: next.Start, Limit: min(allowance+next.Carried, limit.MaxUnits), Granted: next.Carried, Itemized: true}
	for idle.Start > previous.End {
		idle.End = idle.Start
		idle.Start = max(periodStart(&own, idle.End-1), previous.End)
		idle.Date = own.Zone.Date(idle.Start)
		idle.LastDay = p.Zone.Date(idle.End - 1)
		if idle.Date <= gapBegan && idle.LastDay <= gapEnded {
			return
		}
		visit(idle)
	}
}
