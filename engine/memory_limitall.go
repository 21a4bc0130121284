package engine

import (
	"github.com/stint-dev/stint/engine/internal/table"
	"github.com/stint-dev/stint/engine/limit"
)

// LimitAll never rolls back, so it reserves the memory of all its requests before it charges any.

func (d *directBacking) memoryNeededFor(tx *Tx, r *Request, requests int) int64 {
	if d.ks.budget.Max() == 0 {
		return 0
	}
	need := tx.objectBytesNeeded(r)
	if d.ref == table.NoRef || tx.v.Kind == limit.None {
		// When memory is full, new keys can only reuse the slots of expired keys. Require a slot for every request,
		// because all the keys may fall into this table.
		if t := d.st.tables[tx.db]; t == nil || !tx.mayUseFreeSlot() || !t.HasRoom(r.Policy.Kind, len(r.Key), requests) {
			need += int64(recordBytes + len(r.Key))
		}
	}
	if !d.exists {
		d.forNew += need
	}
	return need
}

// objectBytesNeeded returns the number of bytes by which r may grow the object in tx.v.
func (tx *Tx) objectBytesNeeded(r *Request) int64 {
	k := r.Policy.Kind
	if !k.HasObject() {
		return 0
	}
	tx.change.Log = limit.LogChange{At: tx.now, Cost: r.Cost}
	tx.change.Lease = limit.LeaseChange{Now: tx.now, ID: r.ID, Cost: r.Cost}
	return int64(tx.v.GrowBy(k, &tx.change))
}

func (d *directBacking) reserveMemory(need int64) error {
	b, forNew := d.ks.budget, d.forNew
	d.forNew = 0
	if !b.Fits(forNew, 0) || !b.Fits(need, d.ks.headroomBytes(stepsToGrow)) {
		return ErrOOM
	}
	d.reserved = true
	return nil
}

func (o *Overlay) memoryNeededFor(tx *Tx, r *Request, _ int) int64 {
	need := tx.objectBytesNeeded(r) + o.recordBytesNeeded(tx, r.Key)
	if !o.exists {
		o.forNew += need
	}
	return need
}

func (o *Overlay) reserveMemory(need int64) error {
	b, forNew := o.ks.budget, o.forNew
	o.forNew = 0
	if forNew > 0 && !b.Fits(o.grow+forNew, o.tx.memoryHeadroom(false)) {
		return ErrOOM
	}
	if err := o.claimMemory(need, o.ks.headroomBytes(stepsToGrow)); err != nil {
		return err
	}
	o.reserved = true
	return nil
}

// reserveExceptKnownKeys retries the memory reservation of limitAll after ErrOOM, leaving out the keys that bypass
// the memory limit. On another ErrOOM, failed is the index of the request to report.
func (tx *Tx) reserveExceptKnownKeys(all []Request) (failed int, err error) {
	failed = -1
	var need int64
	for i := range all {
		r := &all[i]
		if r.Reason != ReasonOK || r.Cost == 0 {
			continue
		}
		tx.b.find(tx, r.Key, true)
		if tx.bypassesMemoryLimit(r.Key, r.Policy.Kind) {
			continue
		}
		bytes := tx.b.memoryNeededFor(tx, r, len(all))
		need += bytes
		if bytes > 0 && (failed < 0 || tx.v.Kind == limit.None) {
			failed = i
		}
	}
	return max(failed, 0), tx.b.reserveMemory(need)
}
