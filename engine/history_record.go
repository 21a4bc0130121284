package engine

import (
	"cmp"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/grants"
	"github.com/stint-dev/stint/engine/internal/usagehistory"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// The history of a calendar quota is a ledger in a hidden database, under the counter's own key and so in its stripe.
// It counts the current period too. A counter could not do that: it expires, is reset, and never sees exempt requests.

// Period is the usage of a key in one calendar window.
type Period = usagehistory.Period

// readHistory returns the ledger of a key, or an empty one.
func (tx *Tx) readHistory(key []byte) (l usagehistory.Ledger) {
	if !tx.ks.usesAccounts.Load() {
		return l
	}
	if stored := tx.findHistory(key); stored != nil {
		stored.Unpack(&l)
	}
	return l
}

// findHistory returns the stored ledger of a key, or nil.
func (tx *Tx) findHistory(key []byte) *usagehistory.Stored {
	tx.findHidden(codec.Ledgers, key)
	l, ok := tx.v.Object.(*usagehistory.Stored)
	if !ok || tx.isExpiredOnOlderNodes(l) {
		return nil
	}
	return l
}

// putHistory applies a change to the ledger of a key. It cannot fail: see reserveHistoryMemory.
func (tx *Tx) putHistory(key []byte, h *usagehistory.Head) {
	tx.ks.markAccountsUsed()
	if tx.findHistory(key) == nil {
		tx.v = limit.Value{}
		tx.b.discardFoundValue()
	}
	s := tx.scratch()
	s.change = h.AppendChange(s.change[:0])
	tx.changeHidden(codec.Ledgers, key, limit.KindLedger, s.change)
}

// billingPolicy returns the calendar in which usage under p is recorded. An override's billing day and zone hold, but not its
// period: an hour at "10 a day" must not cut a customer's month into pieces, or shorten their history to days.
// own is the policy without any override.
func (tx *Tx) billingPolicy(p *Policy) (by policy.Policy, own *Policy) {
	by, set := p.Policy, tx.b.policies()
	if !tx.recordsHistory(p) {
		return by, p // only the counter tells the usage
	}
	own = cmp.Or(set.Get([]byte(p.Name)), set.Retired([]byte(p.Name)))
	if own == nil || own.Kind != limit.KindCalendar {
		return by, p
	}
	view.SetPeriod(&by.Limit, view.Period(own.Limit))
	return by, own
}

// spareHistory is how many periods more than History a ledger may have, as one with a request in each period does. It
// makes up for those that a clock adds while it is ahead, so they displace none that can be exported after its correction.
const spareHistory = 2

// historyExpiry returns when a ledger whose last period has that end on the wall clock may be released, unix ns.
func (tx *Tx) historyExpiry(by *policy.Policy, end int64) int64 {
	life := by.RetentionAt(tx.CalendarNow())
	return min(end+tx.calendarShift(), limit.MaxBan-life) + life
}

// advanceHistory returns the head of l with the period of now. taken is what the counter was just charged, which is
// left to the caller.
func (tx *Tx) advanceHistory(p *Policy, key []byte, l *usagehistory.Ledger, taken grants.Usage) usagehistory.Head {
	by, own := tx.billingPolicy(p)
	h, missed := l.Head, grants.Usage{}
	// The counter has what was used before HISTORY was set, or while it was off. One of a longer period cannot say when.
	if !isHistoryComplete(l, p) && view.Period(p.Limit) <= view.Period(by.Limit) {
		missed = tx.currentCounterUsage(p, key).Minus(taken)
	}
	shift := tx.calendarShift()
	wall := tx.now - shift
	w := limit.CalendarLimitOf(by.At(wall))
	if missed.Used > 0 && l.Period.End > w.Start && isCoveredBySavedCount(tx, p, key, missed.Used) {
		missed = grants.Usage{}
	}
	if missed.Used > 0 {
		_, recorded := l.After(w.Start)
		missed.Used -= recorded
	}
	today, fresh := own.Today(wall), false
	h.Period, fresh = l.Current(w, wall, today)
	if fresh || h.Period.End != l.Period.End {
		h.Period.LastDay = max(own.Zone.Date(h.Period.End-1), today)
	}
	if fresh {
		kept, _ := l.After(wall - by.RetentionAt(wall))
		kept = max(kept, int64(by.History)) // or an edit from months to days would drop all months at once
		if l.SkipsBefore(h.Period.Start) {
			kept = max(kept, int64(by.History)+spareHistory)
		}
		h.Period.Date, h.Keep = by.Zone.Date(h.Period.Start), min(kept, usagehistory.MaxKeep)
		h.Opened = tx.now
		if !isHistoryComplete(l, p) {
			h.Opened = max(h.Period.Start+shift, tx.now-MaxReceiptTTL) // earlier requests may still be settled
		}
	}
	if supportsOverage(tx) {
		switch {
		case fresh && own.HasGrants(): // an edit may have begun it, and ended the stored grants
			GrantsOf(tx, own).loadQuota(key).setPeriodGrants(&h.Period, true, missed.Used > 0)
		case own.HasGrants() || h.Period.Granted > 0:
			var k quota
			k.load(tx, own, key)
			if k.head.Saved.HasEnded(tx.now) { // the limit of p has them if the key has returned
				k.moveToCurrentPeriod(own, false)
			}
			k.setPeriodGrants(&h.Period, false, missed.Used > 0)
		}
		if !h.Period.Itemized && !fresh {
			upgradeLegacyPeriod(&h.Period, l.Period.Limit, tx.currentCounterUsage(p, key).Minus(taken))
		}
		h.Period.Itemized = true
	}
	if missed.Used > 0 {
		addMissedUsage(&h.Period, missed)
	}
	h.Epoch = historyEpoch(p)
	h.Expires = max(h.Expires, tx.historyExpiry(&by, h.Period.End))
	if view.Period(p.Limit) > view.Period(by.Limit) { // a counter that outlived its ledger would be recorded again
		h.Expires = max(h.Expires, min(tx.calendarWindowAt(&p.Policy, tx.now).End, limit.MaxBan))
	}
	return h
}

// isHistoryComplete reports whether l has seen every request since p got its History.
func isHistoryComplete(l *usagehistory.Ledger, p *Policy) bool {
	return l.Period.End != 0 && p.HistoryEpoch() <= l.Epoch && l.Epoch <= historyEpoch(p)
}

// currentCounterUsage returns the usage on the counter of a calendar quota, as the next decision would see it.
func (tx *Tx) currentCounterUsage(p *Policy, key []byte) grants.Usage {
	var k quota
	k.loadByKey(tx, key)
	u, _ := k.usage(p)
	return u
}

// addUsage records a request that was allowed under p.
func (tx *Tx) addUsage(p *Policy, key []byte, c usageDelta) {
	l := tx.readHistory(key)
	if applyUndoToHistory(tx, p, &l) {
		tx.putHistory(key, &l.Head)
	}
	h := tx.advanceHistory(p, key, &l, c.counted)
	c.addTo(&h.Period)
	if h != l.Head {
		tx.putHistory(key, &h)
	}
}

// correctUsage adds a charge to the period in which a request of the time at has counted, if that is recorded.
func (tx *Tx) correctUsage(key []byte, at int64, c usageDelta) {
	if c.units == 0 && c.settled == 0 {
		return
	}
	l := tx.readHistory(key)
	before, found := l.At(at, at-tx.calendarShift())
	if !found {
		return
	}
	l.Period = before
	c.addTo(&l.Period)
	if l.Period != before {
		tx.putHistory(key, &l.Head)
	}
}

// recordsHistory reports whether usage under p goes into the ledgers.
func (tx *Tx) recordsHistory(p *Policy) bool {
	return p.History > 0 || (p.HasLapsed() && p.Records(tx.CalendarNow()))
}

// isBilled is IsBilled for the policy of a request, which may be one without its mark, or have a History in its grace period.
func (tx *Tx) isBilled(p *Policy) bool {
	if p.Kind != limit.KindCalendar {
		return false
	}
	if p.IsBilled() || tx.recordsHistory(p) {
		return true
	}
	own := tx.b.policies().Get([]byte(p.Name))
	return own != nil && own.IsBilled()
}
