package engine

import (
	"github.com/stint-dev/stint/engine/internal/table"
	"github.com/stint-dev/stint/engine/limit"
)

// Scan, Count and RandomKey read the committed tables. On an Overlay they must also reflect the pending writes, and
// under Atomic no other transaction may add or remove a key until this one commits. Otherwise a script that counts
// keys and then creates one would over-admit.

// scanView is the selected database as a transaction sees it: the committed tables and the pending writes.
type scanView struct {
	tx      *Tx
	flushed bool // a pending flush hides all committed keys
	written bool // keys may have pending writes
}

// beginScan returns the view of the selected database. Under Atomic it needs the locks of all stripes. If this
// attempt does not hold them, ok is false, and Atomic retries with them.
func (tx *Tx) beginScan() (view scanView, ok bool) {
	tx.End()
	o := tx.overlay
	if o == nil {
		return scanView{tx: tx}, true
	}
	if o.access != accessExclusive {
		if !o.holdsAllStripes() {
			o.requireAllStripes()
			o.mustRetry = true
			return scanView{}, false
		}
	}
	return scanView{tx: tx, flushed: o.flushed[tx.db], written: o.written > 0}, true
}

func (o *Overlay) holdsAllStripes() bool {
	return o.access == accessLocked && len(o.lockedStripes) == len(o.ks.stripes)
}

// AwaitsAllLocks reports whether Atomic will discard this attempt, and run the next with all stripes locked. Scans
// find nothing in such an attempt, so the caller should end it early.
func (tx *Tx) AwaitsAllLocks() bool {
	o := tx.overlay
	return o != nil && o.mustRetry && len(o.wanted) == len(o.ks.stripes)
}

// KeysLockedByScan returns how many keys this attempt has listed while Atomic holds all locks, or 0 if it does not
// hold them. Listing keys again and again does not raise the result above the size of the keyspace.
func (tx *Tx) KeysLockedByScan() (n int) {
	o := tx.overlay
	if o == nil || tx.shared.scanned == 0 || !o.holdsAllStripes() {
		return 0
	}
	for i := range o.ks.stripes {
		for _, t := range o.ks.stripes[i].tables[:Databases] {
			if t != nil {
				n += t.Len()
			}
		}
	}
	return min(n, tx.shared.scanned)
}

// pendingValue returns the pending value of a key, which has expired if the key is deleted. It returns nil if the
// key has no pending write.
func (s scanView) pendingValue(key []byte) *limit.Value {
	if !s.written {
		return nil
	}
	o := s.tx.overlay
	at := o.keys.find(o.ks.hash(key), s.tx.db, key)
	if at < 0 || !o.entries[at].written {
		return nil
	}
	return &o.entries[at].v
}

// eachAddedOrRemoved calls f for each key that exists either with the pending writes or without them, but not both.
// added is the value of a new key, or nil for a removed key.
func (s scanView) eachAddedOrRemoved(f func(key []byte, added *limit.Value)) {
	if !s.written {
		return
	}
	tx, o := s.tx, s.tx.overlay
	for i := range o.entries {
		h := &o.entries[i]
		if !h.written || o.keys.db(i) != tx.db {
			continue
		}
		key := o.keys.key(i)
		existed := !s.flushed && s.isCommitted(o.keys.hash(i), key)
		exists := h.v.Expiry() > tx.now
		switch {
		case exists && !existed:
			f(key, &h.v)
		case existed && !exists:
			f(key, nil)
		}
	}
}

// isCommitted reports whether a key has an unexpired committed value.
func (s scanView) isCommitted(hash uint64, key []byte) bool {
	tx := s.tx
	st := tx.b.lockStripe(tx.ks.stripeIndexOf(hash))
	defer tx.b.unlockStripe(st)
	t := st.tables[tx.db]
	if t == nil {
		return false
	}
	var v limit.Value
	t.Get(hash, key, &v)
	return v.Expiry() > tx.now
}

// eachTable calls f for the committed table of each stripe in turn, with that stripe locked.
func (s scanView) eachTable(f func(*table.Table)) {
	if s.flushed {
		return
	}
	tx := s.tx
	for i := range tx.ks.stripes {
		st := tx.b.lockStripe(i)
		if t := st.tables[tx.db]; t != nil {
			f(t)
		}
		tx.b.unlockStripe(st)
	}
}
