package engine

import (
	"github.com/stint-dev/stint/engine/data"
	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/grants"
	"github.com/stint-dev/stint/engine/internal/savedcount"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// A key has only one counter, and a policy edit or an override may convert it to a limit that resets sooner. When a
// counter leaves a calendar window early, its count is therefore saved until that window ends. If the key returns
// to the window, its usage is at least the saved count.
//
// Saved counts are stored as a string in a hidden database, under the same key as the counter and so in the same
// stripe. If the key has grants, the grant account tracks the overage of the saved counts: see grants.Saved.

// counterConversion holds a copy of a calendar counter that is about to be converted to another window or
// algorithm.
type counterConversion struct {
	counter limit.Value
	next    grants.Window
}

// beginConversion must be called before tx.v is converted to another algorithm or limit. It returns nil unless the
// old count must be saved. The result is valid until the next call.
func beginConversion(tx *Tx, k limit.Kind, to *limit.Params) *counterConversion {
	v, next := &tx.v, grants.WindowOf(k, to)
	if !grants.WindowOf(v.Kind, &v.Limit).IsLeftFor(next, tx.now) || view.Quota(v).Used() == 0 {
		return nil
	}
	tx.endPrefetch() // if a later lookup ended the prefetch, the conversion and the saved count would be journaled separately
	c := &tx.scratch().conversion
	*c = counterConversion{counter: *v, next: next}
	return c
}

// saveCount saves the old count if the converted counter was stored, and looks up the counter again. k is the key's
// loaded quota, or nil.
func (c *counterConversion) saveCount(tx *Tx, key []byte, k *quota) {
	var opened quota
	if k == nil {
		k = &opened
		k.loadByKey(tx, key)
	}
	old := &c.counter
	running := k.findCounter(true)
	if running && tx.v.Limit == old.Limit {
		return
	}
	allowance := k.inCounter.Allowance(&old.Limit)
	u := grants.UsageOf(old, allowance)
	count := savedcount.Count{
		In:        grants.WindowOf(old.Kind, &old.Limit),
		Next:      c.next,
		Allowance: allowance, Used: u.Used, Covered: u.Covered(),
	}
	switch {
	case k.head.Total() == 0:
		count.Debt = u.Overage
	case !k.head.TracksOverage():
		if running && !k.inCounter.PausesIn(&tx.v.Limit) {
			u.Overage = max(u.Overage, k.counterUsage().Overage) // include the request that caused the conversion
		}
		k.head.Save(k.head.End, grants.Running{Overage: u.Overage, Since: k.minReceiptStamp()}, tx.now)
		k.storeGrantAccount(nil)
	}
	if !tx.ks.isAtMemoryCap() {
		k.storeSavedCounts(k.findSavedCounts().Add(count))
	}
	k.findCounter(true)
}

// findSavedCounts returns the key's saved counts, which are valid until the next call. It preserves tx.v, and
// leaves the transaction's cursor on the counter.
func (k *quota) findSavedCounts() savedcount.Counts {
	all, _ := k.findSavedRecord()
	return all
}

// findOverrideEnd returns the end of the key's temporary calendar override, which is stored with the saved counts.
// It preserves tx.v.
func (k *quota) findOverrideEnd() savedcount.OverrideEnd {
	_, end := k.findSavedRecord()
	return end
}

func (k *quota) findSavedRecord() (savedcount.Counts, savedcount.OverrideEnd) {
	tx := k.tx
	if !tx.ks.usesSavedCounts.Load() || k.key == nil || codec.IsHidden(tx.db) {
		return nil, savedcount.OverrideEnd{}
	}
	s := tx.scratch()
	found := tx.v
	now := tx.now
	end, counts := savedcount.CutOverrideEnd(k.findSavedBytes(), now)
	s.saved = savedcount.Decode(s.saved[:0], counts, now)
	tx.b.find(tx, k.key, false)
	tx.v = found
	tx.now = now // the caller computed its window for this time; restoring it is safe because the stripe stayed locked
	return s.saved, end
}

// findSavedBytes returns the stored record of the key's saved counts, or nil.
func (k *quota) findSavedBytes() []byte {
	k.tx.findHidden(codec.Saved, k.key)
	record, ok := k.tx.v.Object.(*data.Object)
	if !ok || record.Type() != data.String {
		return nil
	}
	text := &k.tx.scratch().text
	record.Open(text)
	return text.Text()
}

// storeSavedCounts replaces the key's saved counts. It ignores the memory limit, because ErrOOM would send a
// working limit into its failure mode.
func (k *quota) storeSavedCounts(all savedcount.Counts) {
	end, _ := savedcount.CutOverrideEnd(k.findSavedBytes(), k.tx.now)
	k.storeSavedRecord(all, end)
}

func (k *quota) storeSavedRecord(all savedcount.Counts, end savedcount.OverrideEnd) {
	tx := k.tx
	tx.ks.markSavedCountsUsed()
	s := tx.scratch()
	s.record = all.Append(end.Append(s.record[:0]))
	tx.findHidden(codec.Saved, k.key)
	db := tx.selectHiddenDB(codec.Saved)
	_ = tx.storeText(k.key, s.record, max(all.Until(), end.Until))
	tx.Select(db)
}

// trackSavedOverage is called when a key receives a grant. It makes the grant account track the overage of the
// key's saved counts, including a count that has yet to be saved. It returns r, with r.Overage raised to at least
// the overage saved for the account's period. The new grant pays for that overage.
func (k *quota) trackSavedOverage(r grants.Running) grants.Running {
	tx := k.tx
	k.findCounter(false)
	unconverted := grants.WindowOf(tx.v.Kind, &tx.v.Limit)
	if unconverted.IsLeftFor(k.head.Window, tx.now) {
		k.head.Save(unconverted.End, r, tx.now)
	}
	all := k.findSavedCounts()
	if len(all) == 0 {
		return r
	}
	saved, _ := all.Find(k.head.Window, tx.now)
	r.Overage = max(r.Overage, saved.Debt)
	k.head.Save(all.Until(), r, tx.now)
	for i := range all {
		all[i].Debt = 0
	}
	k.storeSavedCounts(all)
	return r
}
