package engine

import (
	"fmt"
	"sync"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/table"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// Apply applies a write set (effects) that an Overlay encoded at time now, in unix ns. It advances Latest to now
// and then writes each key. An expired old value is removed first, so the result does not depend on which keys this
// node has swept. Apply may exceed Options.MaxMemory, because the overlay has already checked the memory.
//
// Only one goroutine at a time may call Apply, but reads, sweeps and snapshots may run concurrently. Errors wrap
// ErrDamaged or ErrVersion. After an error the write set is partly applied, and the keyspace must not be used.
func (ks *Keyspace) Apply(now int64, effects []byte) error {
	if now < 0 || now > limit.MaxTime {
		return codec.ErrApplied(now)
	}
	ks.historySweeper.markReplicated()
	ks.Advance(now)
	return ks.applyWriteSet(now, effects)
}

func (ks *Keyspace) applyWriteSet(now int64, writeSet []byte) error {
	r := writeSetReaders.Get().(*writeSetReader)
	defer r.free()
	r.EffectReader = codec.EffectReader{B: writeSet, Now: now}
	var changed *policy.Set // nil if the policies are unchanged
	for r.More() {
		effects, decodeErr := r.readGroup(ks)
		for i := range effects {
			e := &effects[i]
			if e.Op == codec.EffectPolicy {
				if changed == nil {
					changed = ks.policies.Load().Edit()
				}
				if err := codec.ChangePolicies(changed, Op(e.Key[0]), e.Key[1:]); err != nil {
					return err
				}
				continue
			}
			// Policy changes come first in a write set, and are installed together.
			ks.installPolicies(changed)
			changed = nil
			if err := ks.applyEffect(r.hashes[i], now, e); err != nil {
				return err
			}
		}
		if decodeErr != nil {
			return decodeErr
		}
	}
	ks.installPolicies(changed)
	return nil
}

func (ks *Keyspace) installPolicies(changed *policy.Set) {
	if changed != nil {
		ks.setPolicies(changed)
	}
}

// applyEffect empties a database, or writes the key with the given hash.
func (ks *Keyspace) applyEffect(hash uint64, now int64, e *codec.RawEffect) error {
	if e.Op == codec.EffectFlush {
		ks.lockAll()
		ks.flushDBRange(int(e.Db), int(e.Db))
		ks.unlockAll()
		return nil
	}
	st := ks.stripeOf(hash)
	st.mu.Lock()
	err := st.apply(ks, hash, now, e)
	st.mu.Unlock()
	return err
}

// writeSetReader decodes a write set in groups, and prefetches the records of each group.
type writeSetReader struct {
	codec.EffectReader
	effects  [table.MaxProbes]codec.RawEffect
	hashes   [table.MaxProbes]uint64 // of the effects' keys
	used     int                     // number of effects to clear
	prefetch prefetchGroup
}

var writeSetReaders = sync.Pool{New: func() any { return new(writeSetReader) }}

// readGroup returns the next effects. They are valid even with an error, which belongs to the effect after them.
func (r *writeSetReader) readGroup(ks *Keyspace) (effects []codec.RawEffect, err error) {
	n := 0
	for ; n < len(r.effects) && r.More(); n++ {
		r.used = max(r.used, n+1)
		if _, err = r.Next(&r.effects[n]); err != nil {
			break
		}
		r.hashes[n] = ks.hash(r.effects[n].Key)
	}
	if n > 1 {
		var probes [table.MaxProbes]table.Probe
		for i := range n {
			r.prefetch.aim(ks, &probes[i], r.effects[i].Db, r.hashes[i])
		}
		r.prefetch.load(probes[:n])
		r.prefetch.unlock(ks, nil)
	}
	return r.effects[:n], err
}

// free drops the references to the write set and to stored objects, and returns r to its pool.
func (r *writeSetReader) free() {
	for i := range r.used {
		e := &r.effects[i]
		*e = codec.RawEffect{Change: e.Change}
		if e.Change != nil {
			*e.Change = limit.Change{}
		}
	}
	r.EffectReader, r.used = codec.EffectReader{}, 0
	writeSetReaders.Put(r)
}

// apply writes one key. The caller has locked the stripe.
func (st *stripe) apply(ks *Keyspace, hash uint64, now int64, e *codec.RawEffect) error {
	st.latest = max(st.latest, now)
	t := st.tables[e.Db]
	if t == nil {
		if e.Op == codec.EffectDelete {
			return nil
		}
		t = ks.newTable(e.Db)
		st.tables[e.Db] = t
	}
	t.Force(true)
	defer t.Force(false)
	t.SetNow(now)
	v := &e.Found
	ref := t.Get(hash, e.Key, v)
	if ref != table.NoRef && (v.Expiry() <= now || e.Op == codec.EffectDelete || e.Anew) {
		t.Delete(hash, ref, true)
		ref, *v = table.NoRef, limit.Value{}
	}
	if ref == table.NoRef && e.Op != codec.EffectDelete {
		st.trackOverdraft(ks, e.Db, hash, e.Key, now)
	}
	switch e.Op {
	case codec.EffectDelete:
		return nil
	case codec.EffectLog, codec.EffectLeases, codec.EffectObject:
		if err := applyChanges(t, hash, ref, v, now, e); err != nil || v.Ban == e.V.Ban {
			return err
		}
		return applyBan(t, hash, e)
	}
	if e.V.Expiry() <= now {
		return fmt.Errorf("%w: the write set contains an expired value", ErrDamaged)
	}
	ks.receipts.trackExpiry(&e.V)
	return mapTableError(t.Put(hash, e.Key, ref, &e.V))
}

// applyBan copies the ban expiry from the write e to the stored value.
func applyBan(t *table.Table, hash uint64, e *codec.RawEffect) error {
	var v limit.Value
	if ref := t.Get(hash, e.Key, &v); ref != table.NoRef && v.Ban != e.V.Ban {
		v.Ban = e.V.Ban
		return mapTableError(t.Put(hash, e.Key, ref, &v))
	}
	return nil
}

// applyChanges applies the deltas in e to the object of v, which is stored at ref. It creates the object if ref is
// table.NoRef.
func applyChanges(t *table.Table, hash uint64, ref table.Ref, v *limit.Value, now int64, e *codec.RawEffect) error {
	k := e.V.Kind
	if ref != table.NoRef && v.Kind != k {
		return fmt.Errorf("%w: cannot apply a change for kind %d to a stored value of kind %d", ErrDamaged, k, v.Kind)
	}
	r := codec.EffectReader{B: e.Changes, Now: now}
	if e.Change == nil {
		e.Change = new(limit.Change)
	}
	c := e.Change
	for i := 0; i < max(e.Count, 1); i++ {
		*c = limit.Change{Lease: limit.LeaseChange{Now: now}}
		if i < e.Count {
			*c = r.Change(k)
		}
		if i == 0 {
			c.Log.Drop, c.Log.Pop = e.Drop, e.Pop
		}
		if err := v.ObjectOf(k).CanChange(c); err != nil {
			return fmt.Errorf("%w: %w", ErrDamaged, err)
		}
		if err := t.ChangeObject(hash, e.Key, ref, k, e.V.Limit, c); err != nil {
			return mapTableError(err)
		}
		if ref == table.NoRef {
			ref = t.Get(hash, e.Key, v)
		}
	}
	holdsBan := e.V.Ban != 0 && k != limit.KindData // an empty Redis value cannot be stored, because it has no type
	if !holdsBan && v.Object.Until(e.V.Limit) == 0 {
		t.Delete(hash, ref, true)
	}
	return nil
}
