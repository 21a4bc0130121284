package engine

import (
	"github.com/stint-dev/stint/engine/data"
)

// MaxMemory is the memory limit in bytes, or 0.
func (ks *Keyspace) MaxMemory() int64 { return ks.budget.Max() }

// UsedMemory is Stats.Memory, without taking a lock.
func (ks *Keyspace) UsedMemory() int64 { return ks.budget.Used() }

// SetMaxMemory changes Options.MaxMemory. Existing keys stay.
func (ks *Keyspace) SetMaxMemory(bytes int64) { ks.budget.SetMax(bytes) }

// CanHold returns ErrOOM if there is no memory for key to hold a value of size bytes, so that a command can
// refuse before it builds the value. For a string, which is replicated whole, the error may be ErrTooLarge.
// Storing the value can still fail.
func (tx *Tx) CanHold(key []byte, t data.Type, size int) error {
	if t == data.String && tx.exceedsMaxWriteSet(size) {
		return ErrTooLarge
	}
	tx.b.find(tx, key, true)
	return tx.storing(key, func() error {
		need := int64(size)
		if tx.v.Object != nil {
			need -= int64(tx.v.Object.Bytes())
		}
		if need <= 0 {
			return nil
		}
		if !tx.fitsMemory(need, tx.headroom(tx.foundExistingKey())) {
			return ErrOOM
		}
		return nil
	})
}
