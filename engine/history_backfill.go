package engine

import (
	"github.com/stint-dev/stint/engine/internal/grants"
	"github.com/stint-dev/stint/engine/internal/usagehistory"
)

// NeedsBackfill reports whether Backfill would change a key.
func (tx *Tx) NeedsBackfill(p *Policy, key []byte) bool {
	by, _ := tx.LastChecked(p, key)
	_, changed := tx.backfilledHistory(by, key)
	if changed || policyUndoneAt(tx, p) == 0 {
		return changed
	}
	pending := findPendingUndo(tx, p, key)
	return pending.history || pending.quota
}

// Backfill updates an idle key's usage history after an edit of p, as the key's next request would. It records
// usage that the counter accumulated before HISTORY was enabled, and extends the retention if HISTORY was raised.
// If a calendar edit was rolled back, it also moves the key back to the restored calendar. The server calls
// Backfill for all keys after an edit. The memory limit does not apply: see historyBytesNeeded.
func (tx *Tx) Backfill(p *Policy, key []byte) {
	if !tx.ownsKey(key) {
		return
	}
	applyCalendarUndo(tx, p, key)
	p, _ = tx.LastChecked(p, key)
	tx.lockRecordsOf(key)
	defer tx.unlockTogether()
	if h, changed := tx.backfilledHistory(p, key); changed {
		tx.putHistory(key, &h)
	}
}

func (tx *Tx) backfilledHistory(p *Policy, key []byte) (h usagehistory.Head, changed bool) {
	if !tx.recordsHistory(p) {
		return h, false
	}
	l := tx.readHistory(key)
	h = l.Head
	if !isHistoryComplete(&l, p) && tx.currentCounterUsage(p, key).Used > 0 {
		h = tx.advanceHistory(p, key, &l, grants.Usage{})
	} else if h.Period != (Period{}) {
		by, _ := tx.billingPolicy(p)
		h.Expires = max(h.Expires, tx.historyExpiry(&by, h.Period.End))
	}
	return h, h != l.Head
}
