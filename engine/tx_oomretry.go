package engine

// reclaimExpired frees the expired keys in all tables after ErrOOM. It reports whether it freed memory, in which
// case the caller can retry. If nothing has expired, it costs a lock and a comparison per stripe.
func (tx *Tx) reclaimExpired() bool {
	if _, locked := tx.b.(*lockedKeys); locked {
		return false // reclaiming would release the locks; the caller that took them reclaims afterwards
	}
	// Do not sweep past the transaction's own time: its write set may have changes to an object that has expired
	// since.
	budget, now := tx.ks.budget, min(tx.now, tx.ks.Latest())
	before := budget.Used()
	for more := true; more; {
		more = false
		tx.eachStripe(func(st *stripe) { more = st.reclaimExpired(now) || more })
	}
	return budget.Used() < before
}

// reclaimKeepingLocks is one round of Tx.reclaimExpired that keeps the transaction's locks. It skips busy stripes,
// because waiting could deadlock.
func (d *directBacking) reclaimKeepingLocks(now int64) (more bool) {
	now = min(now, d.ks.Latest())
	for i := range d.ks.stripes {
		switch st := &d.ks.stripes[i]; {
		case st == d.st || d.prefetch.hasLocked(i):
			more = st.reclaimExpired(now) || more
		case st.mu.TryLock():
			more = st.reclaimExpired(now) || more
			st.mu.Unlock()
		}
	}
	return more
}

// reclaimExpired frees the expired keys in one or a few pages of each table, and reports whether it found any. The
// caller must hold the stripe's lock.
func (st *stripe) reclaimExpired(now int64) (more bool) {
	for _, t := range &st.tables {
		if t == nil {
			continue
		}
		if t.SweepPage(now) > 0 {
			more = true
		} else {
			t.DropSpares()
		}
	}
	return more
}

// retryOnOOM runs put. On ErrOOM, it frees expired keys and runs put again. put stores a result computed from the
// key's old value, so neither that value nor the transaction's time may change between attempts.
func (tx *Tx) retryOnOOM(key []byte, put func() error) error {
	err := put()
	if err != ErrOOM {
		return err
	}
	if o := tx.overlay; o != nil {
		if !tx.reclaimExpired() {
			return err
		}
		o.find(tx, key, true)
		return put()
	}
	for d, more := &tx.direct, true; more && err == ErrOOM; err = put() {
		more = d.reclaimKeepingLocks(tx.now)
		t := d.st.tables[tx.db]
		if t != nil {
			d.ref = t.Find(d.hash, key)
		}
		d.read(tx, t)
	}
	return err
}
