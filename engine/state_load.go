package engine

import (
	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/table"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// Load applies a chunk of changes, to restore a keyspace before anybody decides on it. It skips values that
// were full at the latest time, so set that first, with Advance. What it loads counts as unchanged, so the
// next Cut does not contain it. It may exceed Options.MaxMemory.
//
// Errors wrap ErrDamaged or ErrVersion. The changes before the error are then applied.
func (ks *Keyspace) Load(chunk []byte) error {
	latest := ks.Latest()
	return ks.loadChunk(chunk, func(c *Change) error { return ks.loadChange(c, latest) })
}

// loadChunk applies a chunk's changes of policies, and passes all others to load.
func (ks *Keyspace) loadChunk(chunk []byte, load func(*Change) error) error {
	ks.reaper.mu.Lock() // until the chunk's policies are in place, their overrides look like orphans
	defer ks.reaper.mu.Unlock()
	ks.reaper.restart() // the last process may have stopped before it had freed all
	defer ks.budget.Rebase()
	var changed *policy.Set // nil: unchanged
	defer func() {
		if changed != nil {
			ks.lockAll() // setPolicies would also delete overrides, but they have their own changes here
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

// Replace is Reset, Advance to latest, and LoadAll. The policies stay until the first chunk replaces
// them in one step, because gateways read them and their attachments without a lock.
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

// mayBePatched reports whether a later patch may extend the life of a value. If none does, Sweep frees it.
func mayBePatched(v *limit.Value) bool {
	_, large := v.Digest()
	return large || codec.IsSeries(v.Kind)
}

// loadValue applies a put, a delete, or a tail with its Change.Oldest. The caller has locked the stripe.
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
