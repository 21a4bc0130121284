package engine

import (
	"bytes"
	"sync"
	"sync/atomic"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/usagehistory"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// The history of a key that has left is freed in two steps, so that no single step of the clock deletes one. Once its
// retention is over, whoever decides releases it, by a write that is saved and replicated like any other. It expires
// after a grace period, unless the clock is corrected or the key returns.

// The grace period is as long as the release was overdue, within these bounds, ns: only a step or a long stop delays it.
const (
	minGrace = 24 * 60 * minuteNs
	maxGrace = 32 * minGrace
)

// Histories are those of the keys in a transaction's selected database.
type Histories struct{ tx *Tx }

// HistoriesOf returns them.
func HistoriesOf(tx *Tx) Histories { return Histories{tx} }

// ScanDue returns the keys for which Review or StoreMisdated would write, among about count of them. The cursor is that
// of Scan.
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

// Review releases the history of a key if its retention is over, and takes a release back if it is not. Whoever decides
// for a replicated keyspace must do this for all keys from time to time. In any other, Sweep does it slowly.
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
	if tx.isExpiredOnOlderNodes(l) {
		tx.removeHidden(codec.Ledgers, key)
	} else if next := h.applyRetention(key, l.Head()); next != l.Head() {
		tx.putHistory(key, &next)
	}
}

// historySweeper is the position of Sweep among the histories.
type historySweeper struct {
	replicated atomic.Bool // only the log may write

	mu     sync.Mutex
	db     uint8
	cursor uint64
}

// step reviews the next few histories.
func (r *historySweeper) step(ks *Keyspace) {
	if !ks.usesAccounts.Load() || r.replicated.Load() || !r.mu.TryLock() {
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

// markReplicated must precede every change that comes from a log.
func (r *historySweeper) markReplicated() {
	if !r.replicated.Load() {
		r.replicated.Store(true)
	}
}

// applyRetention returns the head that Review stores.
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

// retainedUntil returns until when the key's policy keeps a history by today's wall clock, unix ns, or 0. That is later
// than its Expires if the wall clock was set back since.
func (h Histories) retainedUntil(key []byte, head *usagehistory.Head) int64 {
	name, _, _ := bytes.Cut(key, []byte(":"))
	p := h.tx.b.policies().Get(name)
	if p == nil || !h.tx.recordsHistory(p) {
		return 0
	}
	return h.tx.historyExpiry(&p.Policy, head.Period.End)
}

// isPastRetention reports whether a history is kept only in case the clock is wrong.
func (h Histories) isPastRetention(key []byte, head usagehistory.Head) bool {
	head = h.applyRetention(key, head)
	return head.Released()
}

// isExpiredOnOlderNodes reports whether the cluster has nodes that have freed a ledger at its Expires. All must then treat it
// as missing, or a change to it would have different results.
func (tx *Tx) isExpiredOnOlderNodes(l *usagehistory.Stored) bool {
	return l.Expires() <= tx.now && !tx.shardSupportsLevel(policy.InvoiceLevel)
}
