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
	ks.reaper.mu.Lock() // until the chunk's policies are in place, their overrides look like orphans
	defer ks.reaper.mu.Unlock()
	ks.reaper.restart() // the last process may have stopped before it had freed all
	defer ks.budget.Rebase()
	latest := ks.Latest()
	var changed *policy.Set // nil: unchanged
	defer func() {
		if changed != nil {
			ks.lockAll() // setPolicies would also delete overrides, but they have their own changes here
			ks.replacePolicies(changed)
			ks.drained = changed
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
		if c.Op == OpFlushDB {
			ks.lockAll()
			ks.flush(int(c.DB), int(c.DB))
			ks.flushed[c.DB] = false
			ks.unlockAll()
			return nil
		}
		hash := ks.hash(c.Key)
		sh := ks.shardOf(hash)
		sh.mu.Lock()
		defer sh.mu.Unlock()
		return sh.load(ks, hash, c, latest)
	})
}

// Replace is Reset, Advance to latest, and Load of each of the chunks. The policies stay until the first chunk replaces
// them in one step, because gateways read them and their attachments without a lock.
func (ks *Keyspace) Replace(latest int64, chunks func(load func(chunk []byte) error) error) error {
	ks.lockAll()
	ks.resetKeys()
	ks.unlockAll()
	ks.Advance(latest)
	first := codec.AppendHead(nil, OpClearPolicies, 0, nil)
	err := chunks(func(chunk []byte) error {
		if first != nil {
			chunk, first = append(first, chunk...), nil
		}
		return ks.Load(chunk)
	})
	if err != nil || first == nil {
		return err
	}
	return ks.Load(first)
}

// mayBePatched reports whether a later patch may extend the life of a value. If none does, Sweep frees it.
func mayBePatched(v *limit.Value) bool {
	_, large := v.Digest()
	return large
}

// load applies a put, patch or delete. The caller has locked the shard.
func (sh *shard) load(ks *Keyspace, hash uint64, c *Change, latest int64) error {
	t := sh.tables[c.DB]
	if c.Op == OpPut && (c.Value.Expiry() > latest || mayBePatched(&c.Value)) {
		if t == nil {
			t = ks.newTable(c.DB)
			sh.tables[c.DB] = t
		}
		ks.receipts.note(&c.Value)
		return t.Load(hash, c.Key, &c.Value)
	}
	if t == nil {
		return nil
	}
	if c.Op == OpPatch {
		return t.LoadPatch(hash, c.Key, c.Steps)
	}
	var v limit.Value
	if ref := t.Get(hash, c.Key, &v); ref != table.NoRef {
		t.Delete(hash, ref, false)
	}
	return nil
}
