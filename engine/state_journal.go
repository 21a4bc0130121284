package engine

import (
	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/table"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// Journal receives the changes of a keyspace as they happen. Loading a checkpoint (Cut) and replaying any prefix of
// the later records gives a consistent state. Both methods are called under stripe locks: they must be quick and
// must not use the keyspace.
type Journal interface {
	// Append receives a transaction's changes before any other transaction can see them. It is called concurrently,
	// and must not retain record. Records are encoded at FormatLevel.
	Append(record []byte)
	// Checkpoint is called when Keyspace.Cut takes a checkpoint. That checkpoint covers exactly the records
	// appended before this call.
	Checkpoint()
}

// SetJournal sends the changes of all later transactions to j; nil turns journaling off. Load, Apply and Replay
// must not be used while a journal is set.
func (ks *Keyspace) SetJournal(j Journal) {
	ks.editing.Lock()
	defer ks.editing.Unlock()
	ks.lockAll()
	defer ks.unlockAll()
	ks.journal = j
}

// appendToJournal appends entries to the journal as one record, and returns a buffer to reuse for the next record.
// The caller must hold the stripe locks of all keys in the record, which keeps each key's records in order.
func (ks *Keyspace) appendToJournal(entries []byte) []byte {
	record := codec.EndRecord(entries, ks.Latest())
	ks.journal.Append(record)
	if cap(record) > maxScratch {
		return nil
	}
	return record[:0]
}

// unjournaled buffers the changes that a direct transaction has made under its current locks. They are journaled as
// one record, which makes LimitAll atomic and amortizes the journal's cost over prefetched keys.
type unjournaled struct {
	entries []byte
	decided int64 // time of the last decision; journaled even for a denial, so that time cannot go back after a restart
	emitted int64 // the value of the decided field when the last record was written
}

// flushJournal appends the buffered changes to the journal. It must be called before the stripe locks are released.
func (d *directBacking) flushJournal() {
	if d.ks.journal != nil { // split from journalPending so that this check is inlined
		d.journalPending()
	}
}

func (d *directBacking) journalPending() {
	if u := &d.pending; len(u.entries) > 0 || u.decided != u.emitted {
		u.entries, u.emitted = d.ks.appendToJournal(u.entries), u.decided
	}
}

// journalPut records that key holds tx.v.
func (d *directBacking) journalPut(tx *Tx, key []byte) {
	d.pending.entries = codec.AppendPut(d.pending.entries, tx.db, key, &tx.v)
}

// onlyBanChanged reports whether tx.v has the same object and limit as the stored record, so that only the ban
// needs to be journaled.
func (d *directBacking) onlyBanChanged(tx *Tx) bool {
	if tx.v.Object == nil || d.ref == table.NoRef {
		return false
	}
	var stored limit.Value
	d.st.tables[tx.db].Read(d.ref, &stored)
	return stored.Object == tx.v.Object && stored.Limit == tx.v.Limit
}

// journalFlushDB records that the databases from first to last are empty. The caller holds all locks.
func (ks *Keyspace) journalFlushDB(first, last int) {
	if ks.journal == nil {
		return
	}
	w := codec.EffectWriter{Dst: codec.BeginEffectsEntry(nil, 0)}
	for db := first; db <= last; db++ {
		for _, base := range ks.databaseRanges() {
			w.Head(codec.EffectFlush, 0, uint8(base+db), nil)
		}
	}
	ks.appendToJournal(w.Dst)
}

// policyJournalEntry encodes a change of the policies, or returns nil without a journal. It takes long with many policies,
// so it runs before the stripes are locked.
func (ks *Keyspace) policyJournalEntry(old, next *policy.Set) []byte {
	if ks.journal == nil {
		return nil
	}
	w := codec.EffectWriter{Dst: codec.BeginEffectsEntry(nil, 0)}
	next.Differences(old, func(op uint8, body []byte) { w.Head(codec.EffectPolicy, 0, 0, append([]byte{op}, body...)) })
	return w.Dst
}

// journalWriteSet records the write set of Atomic before it is applied, or only the time if keep is false.
func (o *Overlay) journalWriteSet(keep bool) {
	if len(o.lockedStripes) == 0 || o.ks.journal == nil {
		return
	}
	entries := o.bytes[:0]
	if keep && o.writes > 0 {
		entries = o.Append(codec.BeginEffectsEntry(entries, o.tx.now))
	}
	o.bytes = o.ks.appendToJournal(entries)
}
