package engine

import (
	"slices"

	"github.com/stint-dev/stint/engine/internal/grants"
	"github.com/stint-dev/stint/engine/internal/usagehistory"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// Usage is the usage of a key under a calendar quota.
type Usage struct {
	Current   Period   // for a new key, with nothing used
	Counted   int64    // what the counter holds; a reset clears that, but leaves the recorded usage
	Remaining int64    // of the allowance and the grants; below 0 by the overage that they do not pay
	Withheld  int64    // what SCALE has taken off Remaining
	Kept      int64    // what is left of the kept units
	Past      []Period // those in which the key was used and that are still stored, the newest first
}

// Usage sets u to the usage of a key, with the limit and the billing day of LastChecked, and reuses the memory of
// u.Past. p must be a calendar window. Without History, the counter alone tells the current period.
func (tx *Tx) Usage(p *Policy, key []byte, u *Usage) {
	own := p
	p, _ = tx.LastChecked(own, key)
	var l usagehistory.Ledger
	if tx.recordsHistory(p) {
		l = tx.readHistory(key)
		applyUndoToHistory(tx, p, &l)
	}
	if l.Period != (Period{}) && HistoriesOf(tx).isPastRetention(key, l.Head) {
		l = usagehistory.Ledger{}
	}
	for second := int64(-1); second != tx.now/secondNs; { // a lookup may advance the time, past the end of a period
		second = tx.now / secondNs
		u.Current = tx.advanceHistory(p, key, &l, grants.Usage{}).Period
		GrantsOf(tx, own).loadQuota(key).fillUsage(p, u)
	}
	u.Withheld = view.Units(p.Limit) - p.Admits()
	u.Past = l.AppendPast(u.Past[:0])
	if last := l.Period; last != (Period{}) && last.Start < u.Current.Start {
		last.End = min(last.End, u.Current.Start)
		u.Past = append(u.Past, last)
	}
	slices.Reverse(u.Past)
}

// fillUsage completes the usage of a key, which has its running period, under the policy of its last check.
func (k *quota) fillUsage(p *Policy, u *Usage) {
	counted, allowance := k.usage(p)
	u.Counted = counted.Used
	u.Kept = k.head.KeptLeft()
	u.Remaining = p.Admits() - counted.Used
	if !u.Current.Itemized {
		return
	}
	u.Remaining += counted.Excess(allowance)
	if k.tx.recordsHistory(p) {
		u.Remaining -= k.shadowOverage(&u.Current, counted)
		return
	}
	u.Current.Granted = min(k.head.Total(), limit.MaxUnits)
	u.Current.Settled = unknownSettled // a counter does not know it
}

// shadowOverage returns the overage of the running period that shadow mode has kept off the counter, which has the usage u.
// It is 0 if that cannot be told from a forgiven debt.
func (k *quota) shadowOverage(p *Period, u grants.Usage) int64 {
	if p.Forgiven {
		return 0
	}
	return max(p.Overage-k.periodLimitOffset(p)-max(u.Overage, k.head.Overage), 0)
}
