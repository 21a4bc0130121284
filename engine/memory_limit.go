package engine

import (
	"github.com/stint-dev/stint/engine/data"
	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/table"
	"github.com/stint-dev/stint/engine/limit"
)

// MaxMemory is the memory limit in bytes, or 0.
func (ks *Keyspace) MaxMemory() int64 { return ks.budget.Max() }

// UsedMemory is Stats.Memory, without taking a lock.
func (ks *Keyspace) UsedMemory() int64 { return ks.budget.Used() }

// SetMaxMemory changes Options.MaxMemory. Existing keys stay.
func (ks *Keyspace) SetMaxMemory(bytes int64) { ks.budget.SetMax(bytes) }

// CanHold returns ErrOOM if there is no memory for key to hold a value of size bytes, so that a command can fail
// before it builds the value. For a string, which is replicated whole, the error may be ErrTooLarge. Storing the
// value can still fail.
func (tx *Tx) CanHold(key []byte, t data.Type, size int) error {
	if t == data.String && tx.exceedsMaxWriteSet(size) {
		return ErrTooLarge
	}
	tx.b.find(tx, key, true)
	return tx.retryOnOOM(key, func() error {
		need := int64(size)
		if tx.v.Object != nil {
			need -= int64(tx.v.Object.Bytes())
		}
		if need <= 0 {
			return nil
		}
		if !tx.fitsMemory(need, tx.memoryHeadroom(tx.foundExistingKey())) {
			return ErrOOM
		}
		return nil
	})
}

// write runs f, which stores a value of kind k under the last key looked up, subject to the memory limit.
func (d *directBacking) write(tx *Tx, key []byte, k limit.Kind, f func(*table.Table) error) error {
	tx.assertCursorAt(key, d.hash)
	force := d.reserved
	if codec.IsHidden(tx.db) && codec.SpaceOf(tx.db).Has(codec.Accounting) {
		force = true // receipts and histories are bounded separately
	}
	isNew, err := d.ref == table.NoRef, ErrOOM
	if force || !isNew || tx.mayUseFreeSlot() {
		err = d.writeTable(tx, force, f)
	}
	if err == ErrOOM && tx.bypassesMemoryLimit(key, k) {
		err = d.writeTable(tx, true, f)
	}
	if err == nil && isNew {
		d.st.trackOverdraft(d.ks, tx.db, d.hash, key, tx.now)
	}
	return err
}

// writeTable runs f on the table of the transaction's database in the locked stripe, and makes the table if
// necessary. With force, the memory limit does not apply.
func (d *directBacking) writeTable(tx *Tx, force bool, f func(*table.Table) error) error {
	t := d.st.tables[tx.db]
	if t != nil {
		t.SetNow(tx.now) // lets the table remove expired keys
		t.SetHeadroom(tx.memoryHeadroom(d.exists))
		t.Force(force)
		err := f(t)
		t.Force(false)
		return mapTableError(err)
	}
	t = d.ks.newTable(tx.db)
	t.SetHeadroom(tx.memoryHeadroom(false))
	t.Force(force)
	err := f(t)
	t.Force(false)
	if err != nil {
		t.Close() // discard the new table, which is still empty
		return mapTableError(err)
	}
	d.st.tables[tx.db] = t
	return nil
}

// mapTableError converts an error from package table to ErrKey or ErrOOM.
func mapTableError(err error) error {
	switch err {
	case nil:
		return nil
	case table.ErrKey:
		return ErrKey
	}
	return ErrOOM
}
