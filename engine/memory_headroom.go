package engine

import (
	"github.com/stint-dev/stint/engine/internal/codec"
)

// Headroom above the memory limit for each class of write, in steps of table.Budget.Above. A flood of new keys must
// not disable the limits of existing keys, or prevent an operator from blocking the flood. Each class has one step
// that the lower classes cannot use up. Keys with a history, an override or a grant need no headroom: see
// bypassesMemoryLimit.
const (
	stepsToAllowOOM = 1 // see AllowOOM
	stepsToGrow     = 2 // writes to a key that exists
	stepsOfReserve  = 3 // see withMemoryReserve
	stepsToOverride = 4
)

// unlimitedHeadroom is a number of bytes so large that the memory limit never applies.
const unlimitedHeadroom = 1 << 60

// extraHeadroom lets writes exceed the memory limit even for a new key.
type extraHeadroom struct {
	steps int64
	moved int64 // additional bytes, usually for an object that counts twice while it is being copied
}

// withMemoryReserve runs write with access to a bounded reserve above the memory limit, which bans and grants
// share. When the reserve is used up, writes get ErrOOM.
func (tx *Tx) withMemoryReserve(write func() error) error {
	return tx.withHeadroom(stepsOfReserve, write)
}

func (tx *Tx) withHeadroom(steps int64, write func() error) error {
	defer func(was extraHeadroom) { tx.extra = was }(tx.extra)
	tx.extra = extraHeadroom{steps: steps}
	if tx.v.Object != nil {
		tx.extra.moved = int64(tx.v.Object.Bytes())
	}
	return write()
}

// memoryHeadroom returns the number of bytes by which a write may exceed the memory limit. exists is whether the
// key being written already exists.
func (tx *Tx) memoryHeadroom(exists bool) int64 {
	steps := tx.extra.steps
	switch {
	case codec.IsHidden(tx.db) && codec.SpaceOf(tx.db).Has(codec.Bounded):
		return unlimitedHeadroom
	case tx.db == codec.Overrides:
		steps = stepsToOverride
	case exists:
		steps = max(steps, stepsToGrow)
	case steps == 0:
		return 0
	}
	return tx.ks.headroomBytes(steps) + tx.extra.moved
}

// AllowOOM runs f and lets the new keys that it writes exceed the memory limit, by half the headroom of existing
// keys. Use it only in Atomic or on an Overlay.
func (tx *Tx) AllowOOM(f func()) {
	defer func(was extraHeadroom) { tx.extra = was }(tx.extra)
	tx.extra = extraHeadroom{steps: stepsToAllowOOM}
	f()
}

// headroomBytes converts steps of headroom to bytes. It adds ks.overdraft, so that keys exempt from the memory
// limit do not use up the headroom of other writes.
func (ks *Keyspace) headroomBytes(steps int64) int64 {
	return ks.budget.Above(steps) + ks.overdraft.bytes.Load()
}
