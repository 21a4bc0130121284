package engine

import (
	"github.com/stint-dev/stint/engine/internal/grants"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// This file keeps the grants of a key in its running period, through renewals and edits of the calendar.

// openRunning is open for the key's period of now. Unless m is Peek, it stores a period that has begun or that an edit has
// moved, or the grants would expire with the old one. It returns the usual length of that period, ns, or 0 without grants.
func (k *quota) openRunning(tx *Tx, p *Policy, key []byte, m limit.Mode) (length int64) {
	if !mayHaveGrants(p) {
		p = nil
	}
	k.open(tx, p, key)
	if !k.isInUse() {
		return 0
	}
	length = k.enterPeriod(p, false)
	if k.unstored && m != limit.Peek {
		k.storeGrants(nil)
		k.followCalendar(p)
	}
	return length
}

// isInUse reports whether the account matters to its period.
func (k *quota) isInUse() bool {
	return k.head.Total() > 0 || k.head.Last.Spent > 0 || k.head.Saved.HasEnded(k.tx.now)
}

// standingPolicy returns p with the overrides of a key that do not expire.
func standingPolicy(tx *Tx, p *Policy, key []byte) Policy {
	s, _ := tx.findStack(p, key, false)
	s.Prune(&p.Policy, Forever-1)
	standing := *p
	applyStack(&standing, &s)
	return standing
}

// enterPeriod gives the head the key's period of now, and returns the usual length of that, ns. Grants last as long as a
// count would, also after an edit of the calendar. But they follow no temporary override, or an hour at "10 a day" would end
// those of the month. newDay says that the key has just got another billing day, which carries everything over.
func (k *quota) enterPeriod(p *Policy, newDay bool) (length int64) {
	tx, h := k.tx, &k.head
	standing := p
	if s, _ := tx.findStack(p, k.key, false); !s.Empty() {
		s.Prune(&p.Policy, Forever-1)
		own := *p
		applyStack(&own, &s)
		standing = &own
	}
	old := limit.CalendarLimit{Start: h.Start, End: h.End}
	tx.v = view.NewQuota(old.Params(), h.Total())
	var q request
	tx.requestUnder(&q, standing, 0, limit.Peek, nil)
	w := limit.CalendarLimitOf(q.Limit)
	if w.Start == old.Start && w.End == old.End {
		return view.Period(standing.Limit)
	}
	carries := old.End == 0 || q.SameWindow || (newDay && standing.BillingDay() > 0) || w.Convert(1, old, tx.now) > 0
	next := grants.Window{Start: w.Start, End: w.End}
	restores := !q.SameWindow && h.Saved.HasEnded(tx.now) && k.getsEndedGrants(p, next)
	if !q.SameWindow && h.IsLeftFor(next, tx.now) && savesCounts(tx) {
		h.Save(old.End, k.running(k.overage()), tx.now)
	}
	if !carries {
		h.EndPeriod(tx.now)
		h.Saved.Ended.At = min(h.Saved.Ended.At, next.Start) // in the new zone, it ended then
		restores = h.Saved.HasEnded(tx.now) && k.getsEndedGrants(p, next)
	}
	h.Mark = p.Overrides
	h.Window = next
	if restores {
		h.Restore(k.running(0))
	}
	k.unstored = true
	return view.Period(standing.Limit)
}

// followCalendar moves the count of a key into its period of now, as its next check would after an edit. Its grants have
// just moved there, and if the count expired before them, they could be spent again. If it outlived them, later grants
// would pay for its overage again.
func (k *quota) followCalendar(p *Policy) {
	tx := k.tx
	s, _ := tx.findStack(p, k.key, false)
	s.Prune(&p.Policy, Forever-1)
	by := *p.Usual
	applyStack(&by, &s)
	if !k.findCounter(true) {
		return
	}
	view.SetUnits(&by.Limit, view.Units(tx.v.Limit))
	if hasOverage(tx) {
		view.SetUnits(&by.Limit, withGrants(k.inCounter.Allowance(&tx.v.Limit), k.head.Total()))
	}
	q := request{quota: k}
	tx.requestUnder(&q, &by, 0, limit.Force, nil)
	oldEnd := view.End(tx.v.Limit)
	newEnd := view.End(q.Limit)
	follows := newEnd > oldEnd || (newEnd < oldEnd && oldEnd <= k.head.Saved.Until)
	_, saved := k.savedFor(&q.Limit)
	if !follows || (saved && k.head.TracksOverage()) {
		return
	}
	q.CostFollows = true
	movesHistory := tx.records(&by) && k.missedUndo(&q.Limit) == 0 // see undoInHistory
	if tx.charge(k.key, &q) == nil && movesHistory {
		tx.addUsage(&by, k.key, charge{})
	}
}

// moveGrants brings the grants of a key up to date with its overrides. With newDay they go into the month of its new
// billing day, as moveMonth has done with its count.
func moveGrants(tx *Tx, p *Policy, key []byte, newDay bool) {
	k := quota{tx: tx}
	if newDay && mayHaveGrants(p) {
		k.open(tx, p, key)
	}
	if k.isInUse() {
		k.enterPeriod(p, true)
		k.storeGrants(nil)
	}
	k.openRunning(tx, p, key, limit.Consume)
}
