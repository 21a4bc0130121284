package engine

import (
	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/table"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// Load applies a chunk of changes, to restore a keyspace before it serves decisions. Call Advance first: Load skips
// values that have expired by Latest, unless a later patch could extend them. Loaded keys are not marked as
// changed, so the next checkpoint does not contain them. Load may exceed Options.MaxMemory.
//
// Errors wrap ErrDamaged or ErrVersion. The changes before the error remain applied.
func (ks *Keyspace) Load(chunk []byte) error {
	latest := ks.Latest()
	return ks.loadChunk(chunk, func(c *Change) error { return ks.loadChange(c, latest) })
}

// loadChunk applies a chunk's policy changes, and passes all other changes to load.
func (ks *Keyspace) loadChunk(chunk []byte, load func(*Change) error) error {
	ks.reaper.mu.Lock() // pause the reaper: until the chunk's policies are installed, their overrides look like orphans
	defer ks.reaper.mu.Unlock()
	ks.reaper.restart() // the previous process may have stopped before freeing all orphans
	defer ks.budget.Rebase()
	var changed *policy.Set // nil if the policies are unchanged
	defer func() {
		if changed != nil {
			ks.lockAll() // avoid setPolicies, which also deletes overrides; the chunks contain those deletions
			ks.setPoliciesLocked(changed)
			ks.checkpointed = changed
			ks.unlockAll()
		}
	}()
	return VisitChunk(chunk, func(c *Change) error {
		if c.Op.OfPolicies() {
			if changed == nil {
				changed = ks.policies.Load().Edit()
			}
			return codec.ChangePolicies(changed, c.Op, c.Key)
		}
		return load(c)
	})
}

// loadChange applies a flush, put, patch or delete.
func (ks *Keyspace) loadChange(c *Change, latest int64) error {
	if c.Op == OpFlushDB {
		ks.lockAll()
		ks.flushDBRange(int(c.DB), int(c.DB))
		ks.flushed[c.DB] = false
		ks.unlockAll()
		return nil
	}
	hash := ks.hash(c.Key)
	st := ks.stripeOf(hash)
	st.mu.Lock()
	defer st.mu.Unlock()
	if c.Steps == nil {
		return st.loadValue(ks, hash, c.Op, c.DB, c.Key, &c.Value, c.Oldest, latest)
	}
	if t := st.tables[c.DB]; t != nil {
		return t.LoadPatch(hash, c.Key, c.Steps)
	}
	return nil
}

// Replace replaces the whole state, like Reset followed by Advance(latest) and LoadAll. The old policies stay until
// the first chunk replaces them atomically, because gateways read policies and their attachments without a lock.
func (ks *Keyspace) Replace(latest int64, spawn func(func()), chunks func(load func(chunk []byte) error) error) error {
	ks.historySweeper.markReplicated()
	ks.lockAll()
	ks.resetKeys()
	ks.unlockAll()
	ks.Advance(latest)
	first := codec.AppendHead(nil, OpClearPolicies, 0, nil)
	return ks.LoadAll(spawn, func(load func(chunk []byte) error) error {
		err := chunks(func(chunk []byte) error {
			if first != nil {
				chunk, first = append(first, chunk...), nil
			}
			return load(chunk)
		})
		if err != nil || first == nil {
			return err
		}
		return load(first)
	})
}

// mayBePatched reports whether a later patch may extend v's TTL, so that v must be loaded even if it has expired.
// If no patch does, Sweep frees it.
func mayBePatched(v *limit.Value) bool {
	_, large := v.Digest()
	return large || codec.IsSeries(v.Kind)
}

// loadValue applies a put, a delete or a tail patch. A tail patch holds the newest entries of a series, and oldest
// is its Change.Oldest. The caller must hold the stripe's lock.
func (st *stripe) loadValue(ks *Keyspace, hash uint64, op Op, db uint8, key []byte, v *limit.Value, oldest, latest int64) error {
	t := st.tables[db]
	if op == OpPut && (v.Expiry() > latest || mayBePatched(v)) {
		if t == nil {
			t = ks.newTable(db)
			st.tables[db] = t
		}
		ks.receipts.trackExpiry(v)
		return t.Load(hash, key, v)
	}
	if t == nil {
		return nil
	}
	if op == OpPatch {
		t.LoadTail(hash, key, v, oldest)
		return nil
	}
	if ref := t.Find(hash, key); ref != table.NoRef {
		t.Delete(hash, ref, false)
	}
	return nil
}
