package engine

import (
	"fmt"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/table"
	"github.com/stint-dev/stint/engine/limit"
)

// Replay applies a record of a Journal, after Load and before any decision or Sweep. Its changes are part of the
// next Cut, and may exceed Options.MaxMemory.
//
// Errors wrap ErrDamaged or ErrVersion. After an error the keyspace must not be used.
func (ks *Keyspace) Replay(record []byte) error {
	entries, latest, err := codec.SplitRecord(record)
	if err != nil {
		return err
	}
	for e := new(codec.Entry); len(entries) > 0; {
		if entries, err = codec.DecodeEntry(entries, e); err != nil {
			return err
		}
		switch e.Op {
		case codec.EntryReset:
			ks.lockAll()
			ks.resetKeys()
			ks.unlockAll()
		case codec.EntryEffects:
			old := ks.policies.Load()
			err = ks.applyWriteSet(e.Now, e.Effects)
			ks.startReapingOrphans(old, ks.policies.Load()) // free orphaned overrides after writing the keys, as Atomic does
		default:
			err = ks.replayKey(e)
		}
		if err != nil {
			return err
		}
	}
	ks.Advance(latest)
	ks.budget.Rebase()
	return nil
}

// replayKey applies a journal entry for a single key. It ignores expiry, because the entry itself says whether to
// patch or replace the old value.
func (ks *Keyspace) replayKey(e *codec.Entry) error {
	hash := ks.hash(e.Key)
	st := ks.stripeOf(hash)
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.tables[e.DB] == nil {
		st.tables[e.DB] = ks.newTable(e.DB)
	}
	t := st.tables[e.DB]
	t.Force(true)
	defer t.Force(false)
	var old limit.Value
	ref := t.Get(hash, e.Key, &old)
	if ref != table.NoRef && (e.Op == OpDelete || e.Op == codec.EntryCreate) {
		t.Delete(hash, ref, true)
		ref, old = table.NoRef, limit.Value{}
	}
	switch k := e.Value.Kind; {
	case e.Op == OpDelete:
		return nil
	case e.Op == OpPut:
		ks.receipts.trackExpiry(&e.Value)
		return mapTableError(t.Put(hash, e.Key, ref, &e.Value))
	case e.Op == codec.EntryBan && old.Object != nil:
		old.Ban = e.Value.Ban
		return mapTableError(t.Put(hash, e.Key, ref, &old))
	case e.Op == codec.EntryCreate, e.Op == codec.EntryPatch && old.Kind == k:
		if err := e.CanPatch(old.ObjectOf(k)); err != nil {
			return err
		}
		return mapTableError(t.ChangeObject(hash, e.Key, ref, k, e.Value.Limit, &e.Patch))
	}
	return fmt.Errorf("%w: the journal entry does not apply to the stored value, which is of kind %d", ErrDamaged, old.Kind)
}
