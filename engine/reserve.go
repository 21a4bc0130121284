package engine

import "github.com/stint-dev/stint/engine/internal/codec"

// A flood of new keys must not turn off the limits of existing ones, or keep an operator from blocking it. So
// some writes may exceed the memory limit, by this many steps of table.Budget.Above. Each class has a step that
// the ones before it cannot use up.
const (
	stepsToGrow     = 2 // writes to a key that exists
	stepsOfReserve  = 3 // see withReserve
	stepsToOverride = 4
)

// grant lets writes exceed the memory limit even for a new key.
type grant struct {
	steps int64
	moved int64 // bytes that count twice until the original of a copy is freed
}

// withReserve runs write, which may exceed the memory limit by a bounded reserve: for bans.
// When the reserve is used up, writes get ErrOOM.
func (tx *Tx) withReserve(write func() error) error { return tx.withGrant(stepsOfReserve, write) }

func (tx *Tx) withGrant(steps int64, write func() error) error {
	defer func(was grant) { tx.grant = was }(tx.grant)
	tx.grant = grant{steps: steps}
	if tx.v.Object != nil {
		tx.grant.moved = int64(tx.v.Object.Bytes())
	}
	return write()
}

// allowance is how many bytes a write may take above the memory limit. exists is about its key.
func (tx *Tx) allowance(exists bool) int64 {
	steps := tx.grant.steps
	switch {
	case tx.db == codec.Overrides:
		steps = stepsToOverride
	case exists:
		steps = max(steps, stepsToGrow)
	case steps == 0:
		return 0
	}
	return tx.ks.budget.Above(steps) + tx.grant.moved
}
