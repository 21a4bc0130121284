package engine

import (
	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/table"
	"github.com/stint-dev/stint/engine/internal/txstats"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// directBacking is the backing for single-key commands on a single node. It writes straight to the tables. It holds
// the stripe lock of the last key looked up, or the locks of all prefetched keys.
type directBacking struct {
	ks       *Keyspace
	st       *stripe // the locked stripe, or nil
	hash     uint64
	ref      table.Ref
	prefetch keysAhead

	pending unjournaled

	reserved bool  // memory was reserved, so the memory limit does not apply: see reserveMemory
	exists   bool  // the last key that was read has a value
	forNew   int64 // bytes for new keys: see reserveMemory
}

// lockAndLocate locks the key's stripe, updates the transaction's time, sets d.ref to the key's record, and returns
// the table. If the stripe has no table for the database, it returns nil and sets d.ref to table.NoRef.
func (d *directBacking) lockAndLocate(tx *Tx, key []byte, decide bool) *table.Table {
	ks, held, last := d.ks, d.st, d.hash
	if d.prefetch.n == 0 || !d.usePrefetched(key) {
		d.hash = ks.hash(key)
		if st := ks.stripeOf(d.hash); d.st != st {
			if d.st != nil {
				d.releaseLocks()
			}
			st.mu.Lock()
			d.st = st
		}
	}
	st := d.st
	// The latest decision time may have advanced since the transaction began. Read it under the stripe's lock,
	// because Sweep removes the keys that have expired by that time.
	if latest := ks.latest.Load(); latest > tx.now {
		// A command may look up a Redis value several times, and it must not expire in between.
		if again := held == st && last == d.hash; !again || (tx.v.Kind != limit.KindNumber && tx.v.Kind != limit.KindData) {
			tx.now = latest
		}
	} else if decide && latest < tx.now {
		ks.Advance(tx.now)
	}
	if decide {
		st.latest, d.pending.decided = tx.now, tx.now
	}
	tx.foundDB = tx.db
	t := st.tables[tx.db]
	d.ref = table.NoRef
	if t != nil {
		d.ref = t.Find(d.hash, key)
	}
	return t
}

func (d *directBacking) find(tx *Tx, key []byte, decide bool) {
	d.read(tx, d.lockAndLocate(tx, key, decide))
}

// read decodes the record at d.ref into tx.v.
func (d *directBacking) read(tx *Tx, t *table.Table) {
	if d.ref == table.NoRef {
		tx.v, d.exists = limit.Value{}, false
		return
	}
	t.Read(d.ref, &tx.v)
	tx.dropExpired()
	d.exists = tx.v.Kind != limit.None
}

func (d *directBacking) put(tx *Tx, key []byte) error {
	ban := d.onlyBanChanged(tx)
	err := d.write(tx, key, tx.v.Kind, func(t *table.Table) error { return t.Put(d.hash, key, d.ref, &tx.v) })
	if err != nil {
		return err
	}
	tx.noteWrite(tx.db, key, tx.v.Kind)
	switch {
	case d.ks.journal == nil:
	case ban:
		d.pending.entries = codec.AppendBanEntry(d.pending.entries, tx.db, key, tx.v.Ban)
	default:
		d.journalPut(tx, key)
	}
	return nil
}

func (d *directBacking) changeObject(tx *Tx, key []byte, k limit.Kind, p limit.Params, c *limit.Change) error {
	if tx.v.Kind == limit.None && d.ref != table.NoRef && d.st.tables[tx.db].Kind(d.ref) == k {
		// The stored value has expired. Remove it, so that the change applies to an empty object.
		d.remove(tx, key)
	}
	op := codec.EntryPatch
	if c.Whole || d.ref == table.NoRef || d.st.tables[tx.db].Kind(d.ref) != k {
		op = codec.EntryCreate
	}
	err := d.write(tx, key, k, func(t *table.Table) error { return t.ChangeObject(d.hash, key, d.ref, k, p, c) })
	if err != nil {
		return err
	}
	tx.noteWrite(tx.db, key, k)
	if d.ks.journal != nil {
		d.pending.entries = codec.AppendPatchEntry(d.pending.entries, op, tx.db, key, k, p, c)
	}
	return nil
}

func (d *directBacking) discardFoundValue() {}

func (d *directBacking) remove(tx *Tx, key []byte) {
	tx.assertCursorAt(key, d.hash)
	if d.ref != table.NoRef {
		t := d.st.tables[tx.db]
		tx.noteWrite(tx.db, key, t.Kind(d.ref))
		t.SetNow(tx.now) // so that expired leases are recognized
		t.Delete(d.hash, d.ref, true)
		d.ref = table.NoRef
		if d.ks.journal != nil {
			d.pending.entries = codec.AppendHead(d.pending.entries, OpDelete, tx.db, key)
		}
	}
}

func (d *directBacking) flushDatabases(tx *Tx, first, last int) {
	tx.End()
	d.ks.lockAll()
	defer d.ks.unlockAll()
	for _, base := range d.ks.databaseRanges() {
		d.ks.flushDBRange(base+first, base+last)
	}
	d.ks.journalFlushDB(first, last)
}

func (d *directBacking) lockStripe(n int) *stripe {
	d.ks.stripes[n].mu.Lock()
	return &d.ks.stripes[n]
}

func (d *directBacking) unlockStripe(st *stripe) { st.mu.Unlock() }

func (d *directBacking) countDecision(tx *Tx, key []byte, allowed bool) {
	d.st.countDecision(tx.now, tx.db, d.hash, key, allowed, tx.byPolicy)
}

func (d *directBacking) recordDenial(tx *Tx, key []byte, denied denial) {
	d.st.denials.Add(txstats.ID(d.hash, tx.db), tx.db, key, tx.now, denied)
}

func (d *directBacking) countBorrowerReport(tx *Tx, key []byte, allowed, denied int64, reason Reason, waitMs int64) {
	d.st.countBorrowerReport(tx.now, key, &txstats.Report{Hash: d.hash, DB: tx.db, Allowed: allowed, Refused: denied, Why: reason, WaitMs: waitMs})
}

func (d *directBacking) policyCounts(p *Policy) *PolicyCounts { return d.st.policyCounts(p.Slot) }

func (d *directBacking) addStrikes(tx *Tx, shadow bool, period, n int64) int64 {
	return d.st.addStrikes(strikeID(d.hash, shadow), tx.db, tx.now, period, n)
}

func (d *directBacking) resetStrikes(tx *Tx, shadow bool) {
	d.st.resetStrikes(strikeID(d.hash, shadow), tx.db)
}

func (d *directBacking) recordBanEvent(tx *Tx, p *Policy, key []byte) {
	d.ks.bans.Add(tx.db, key, p.Title(), 0, 0)
}

func (d *directBacking) policies() *policy.Set { return d.ks.policies.Load() }

func (d *directBacking) editPolicies(change func(s *policy.Set) bool) { d.ks.editPolicies(change) }

func (d *directBacking) releaseLocks() {
	if d.prefetch.n > 0 {
		d.unlockPrefetched(nil)
	} else if d.st != nil {
		d.flushJournal()
		d.st.mu.Unlock()
		d.st = nil
	}
}
