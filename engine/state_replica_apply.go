package engine

import (
	"fmt"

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
	r := codec.EffectReader{B: writeSet, Now: now}
	var e codec.RawEffect
	var changed *policy.Set // nil if the policies are unchanged
	for {
		ok, err := r.Next(&e)
		if (e.Op != codec.EffectPolicy && changed != nil) || (!ok && changed != nil) {
			// Policy changes come first in a write set, and are installed together.
			ks.setPolicies(changed)
			changed = nil
		}
		if !ok {
			return err
		}
		if e.Op == codec.EffectPolicy {
			if changed == nil {
				changed = ks.policies.Load().Edit()
			}
			if err := codec.ChangePolicies(changed, Op(e.Key[0]), e.Key[1:]); err != nil {
				return err
			}
			continue
		}
		if e.Op == codec.EffectFlush {
			ks.lockAll()
			ks.flushDBRange(int(e.Db), int(e.Db))
			ks.unlockAll()
			continue
		}
		hash := ks.hash(e.Key)
		st := ks.stripeOf(hash)
		st.mu.Lock()
		err = st.apply(ks, hash, now, &e)
		st.mu.Unlock()
		if err != nil {
			return err
		}
	}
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
		if err := applyChanges(t, hash, ref, v, now, e); err != nil {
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
