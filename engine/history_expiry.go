package engine

import (
	"bytes"
	"sync"
	"sync/atomic"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/usagehistory"
	"github.com/stint-dev/stint/engine/limit"
)

// An inactive key's usage history is deleted in two phases, so that a single clock jump cannot destroy it. When the
// retention ends, the leader (or single node) marks the history as released, with an ordinary persisted and
// replicated write. The history then expires after a grace period, unless the clock is corrected or the key is used
// again.

// minGrace and maxGrace bound how long a history is kept once it is marked for deletion (released), in ns. Within
// these bounds, the grace period is the time between the end of retention and the release. That time is long after
// a clock jump or a long downtime.
const (
	minGrace = 24 * 60 * minuteNs
	maxGrace = 32 * minGrace
)

// Histories gives access to the usage histories in a transaction's selected database.
type Histories struct{ tx *Tx }

// HistoriesOf returns the usage histories in the selected database of tx.
func HistoriesOf(tx *Tx) Histories { return Histories{tx} }

// ScanDue examines about count histories, and returns the keys that need a call of Review or StoreMisdated. The
// cursor works as in Scan.
func (h Histories) ScanDue(cursor uint64, count int) (keys [][]byte, next uint64) {
	tx, db := h.tx, h.tx.db
	stored := h.gapsIfClockShifted()
	tx.End()
	defer tx.Select(db)
	tx.selectHiddenDB(codec.Ledgers)
	visit := func(key []byte, v *limit.Value) {
		packed, ok := v.Object.(*usagehistory.Stored)
		if !ok || v.Expiry() <= tx.now || !tx.ownsKey(key) {
			return
		}
		var l usagehistory.Ledger
		packed.Unpack(&l)
		g, misdated := h.misdatedUsageGap(db, key, &l)
		if (misdated && !g.IsAmong(stored)) || h.applyRetention(key, l.Head) != l.Head {
			keys = append(keys, bytes.Clone(key))
		}
	}
	stripeIndex := cursor >> cursorBits
	at, done := tx.scanStripe(int(stripeIndex), cursor&(1<<cursorBits-1), count, visit)
	if done {
		stripeIndex, at = (stripeIndex+1)%uint64(len(tx.ks.stripes)), 0
	}
	return keys, stripeIndex<<cursorBits | at
}

// Review releases a key's history (schedules it for expiry) if its retention has ended, and otherwise cancels any
// earlier release. In a replicated keyspace, the leader must call Review periodically for all keys. Without
// replication, Sweep does so incrementally.
func (h Histories) Review(key []byte) {
	tx := h.tx
	if !tx.ownsKey(key) {
		return
	}
	tx.lockRecordsOf(key)
	defer tx.unlockTogether()
	tx.findHidden(codec.Ledgers, key)
	l, found := tx.v.Object.(*usagehistory.Stored)
	if !found {
		return
	}
	if next := h.applyRetention(key, l.Head()); next != l.Head() {
		tx.putHistory(key, &next)
	}
}

// historySweeper tracks the progress of Sweep through the usage histories.
type historySweeper struct {
	replicated atomic.Bool // disables the sweeper, because all writes must come from the Raft log

	mu     sync.Mutex
	db     uint8
	cursor uint64
}

// step reviews the next few histories.
func (r *historySweeper) step(ks *Keyspace) {
	if !ks.usesReceiptsOrHistory.Load() || r.replicated.Load() || !r.mu.TryLock() {
		return
	}
	defer r.mu.Unlock()
	tx := ks.Begin(0)
	defer tx.End()
	tx.Select(r.db)
	var keys [][]byte
	keys, r.cursor = HistoriesOf(tx).ScanDue(r.cursor, scanStep)
	for _, key := range keys {
		HistoriesOf(tx).Review(key)
	}
	if r.cursor == 0 {
		r.db = (r.db + 1) % Databases
	}
}

// markReplicated disables the sweeper. It must be called before applying any replicated change.
func (r *historySweeper) markReplicated() {
	if !r.replicated.Load() {
		r.replicated.Store(true)
	}
}

// applyRetention returns head marked as released if its retention has ended, and as retained otherwise.
func (h Histories) applyRetention(key []byte, head usagehistory.Head) usagehistory.Head {
	now := h.tx.now
	if head.Expires > now && !head.Released() {
		return head
	}
	if until := h.retainedUntil(key, &head); until > now {
		head.Retain(until)
	} else if !head.Released() {
		head.Release(now + min(max(now-head.Expires, minGrace), maxGrace))
	}
	return head
}

// retainedUntil returns when the key's policy stops retaining the history, in unix ns, or 0 if the policy records
// none. It uses the current clock offset, so the result is later than head.Expires if the wall clock has since been
// set back.
func (h Histories) retainedUntil(key []byte, head *usagehistory.Head) int64 {
	name, _, _ := bytes.Cut(key, []byte(":"))
	p := h.tx.b.policies().Get(name)
	if p == nil || !h.tx.recordsHistory(p) {
		return 0
	}
	return h.tx.historyExpiry(&p.Policy, head.Period.End)
}

// isPastRetention reports whether a history's retention has ended, so that it is kept only in case the clock is
// wrong.
func (h Histories) isPastRetention(key []byte, head usagehistory.Head) bool {
	head = h.applyRetention(key, head)
	return head.Released()
}
