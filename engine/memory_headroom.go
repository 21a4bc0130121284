package engine

import (
	"github.com/stint-dev/stint/engine/internal/codec"
)

// A flood of new keys must not turn off the limits of existing ones, or keep an operator from blocking it. So
// some writes may exceed the memory limit, by this many steps of table.Budget.Above. Each class has a step that
// the ones before it cannot use up. Known keys need none: see bypassesMemoryLimit.
const (
	stepsToAllowOOM = 1 // see AllowOOM
	stepsToGrow     = 2 // writes to a key that exists
	stepsOfReserve  = 3 // see withMemoryReserve
	stepsToOverride = 4
)

// unlimitedHeadroom is more than any write needs, bytes.
const unlimitedHeadroom = 1 << 60

// extraHeadroom lets writes exceed the memory limit even for a new key.
type extraHeadroom struct {
	steps int64
	moved int64 // bytes that count twice until the original of a copy is freed
}

// withMemoryReserve runs write, which may exceed the memory limit by a bounded reserve: for bans. Grants share it.
// When the reserve is used up, writes get ErrOOM.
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

// memoryHeadroom is how many bytes a write may take above the memory limit. exists is about its key.
func (tx *Tx) memoryHeadroom(exists bool) int64 {
	steps := tx.extra.steps
	switch {
	case tx.db >= codec.Gaps:
		return unlimitedHeadroom // their number is bounded
	case tx.db == codec.Overrides:
		steps = stepsToOverride
	case exists:
		steps = max(steps, stepsToGrow)
	case steps == 0:
		return 0
	}
	return tx.ks.headroomBytes(steps) + tx.extra.moved
}

// AllowOOM runs f, in which new keys may exceed the memory limit by half as much as existing ones. It is for
// transactions of Atomic and of an Overlay.
func (tx *Tx) AllowOOM(f func()) {
	defer func(was extraHeadroom) { tx.extra = was }(tx.extra)
	tx.extra = extraHeadroom{steps: stepsToAllowOOM}
	f()
}

// headroomBytes is table.Budget.Above on top of the overdraft, so that returning customers use up no step of the reserve.
func (ks *Keyspace) headroomBytes(steps int64) int64 {
	return ks.budget.Above(steps) + ks.overdraft.bytes.Load()
}
