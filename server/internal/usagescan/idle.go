package usagescan

import (
	"cmp"
	"slices"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
)

// addIdlePeriods adds to u.Past the wanted periods in which a key has held kept units, and has had neither a request nor
// a grant. Nothing is stored of those, but the next period tells what was carried through them.
func (q *Query) addIdlePeriods(tx *engine.Tx, p *engine.Policy, key []byte, u *engine.Usage, began int64) {
	onlyCurrent := q.Dates == Dates{} && began >= u.Current.Start
	if p.History == 0 || onlyCurrent {
		return
	}
	recorded := len(u.Past)
	next := u.Current
	for i := range recorded + 1 {
		previous := engine.Period{Limit: next.Limit, Granted: next.Granted} // if none is stored any more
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

// visitIdlePeriods calls visit with the periods between two of a key, with the allowance of the first. It leaves out those that
// the policy has not kept, because they may have had usage.
func visitIdlePeriods(tx *engine.Tx, p *engine.Policy, key []byte, previous, next *engine.Period, visit func(engine.Period)) {
	own := tx.Holding(p, key).Policy
	own.Limit = p.Limit // the history has the policy's period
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
