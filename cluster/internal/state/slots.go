package state

import (
	"encoding/json"
	"fmt"

	"github.com/stint-dev/stint/engine/slot"
)

// Hold is a shard's ownership state for one slot. The numeric values are persisted.
type Hold uint8

// During a move, the source goes from Owned to Sealed to Absent, and the target from Absent to Incoming to Owned.
const (
	Absent   Hold = 0 // this shard does not have the slot; Owner is the last known owner, as of Epoch
	Owned    Hold = 1 // this shard serves the slot
	Sealed   Hold = 2 // the keys are frozen and are being copied to Owner
	Incoming Hold = 3 // this shard has received some of the slot's keys
)

// Slot is one shard's record of a hash slot. Each move raises the Epoch, so the record with the higher Epoch wins.
type Slot struct {
	Epoch uint32
	Owner uint16 // the ID of a shard
	Hold  Hold
}

// Settled reports whether the record shows no move in progress. If so, s.Owner acquired the slot at s.Epoch. An
// Absent record may be stale, because the slot may have moved again.
func (s Slot) Settled() bool { return s.Hold == Absent || s.Hold == Owned }

// Run is a range of consecutive slots with the same record.
type Run struct {
	First, Last uint16
	Slot
}

// Runs is a sorted list of slot ranges that do not overlap.
type Runs []Run

// Add appends slot n, which must be higher than all slots in r.
func (r *Runs) Add(n uint16, s Slot) {
	if all := *r; len(all) > 0 && all[len(all)-1].Last+1 == n && all[len(all)-1].Slot == s {
		all[len(all)-1].Last = n
		return
	}
	*r = append(*r, Run{n, n, s})
}

// All yields each slot.
func (r Runs) All(yield func(uint16, Slot) bool) {
	for _, run := range r {
		for n := run.First; n <= run.Last; n++ {
			if !yield(n, run.Slot) {
				return
			}
		}
	}
}

// MarshalJSON writes each run as [first, last, epoch, owner, hold].
func (r Runs) MarshalJSON() ([]byte, error) {
	rows := make([][5]uint32, len(r))
	for i, run := range r {
		rows[i] = [5]uint32{uint32(run.First), uint32(run.Last), run.Epoch, uint32(run.Owner), uint32(run.Hold)}
	}
	return json.Marshal(rows)
}

// UnmarshalJSON reads and checks what MarshalJSON has written.
func (r *Runs) UnmarshalJSON(b []byte) error {
	var rows [][5]uint32
	if err := json.Unmarshal(b, &rows); err != nil {
		return err
	}
	*r = nil
	next := uint32(0)
	for _, w := range rows {
		if w[0] < next || w[1] < w[0] || w[1] >= slot.Count || w[3] > MaxShardID || w[4] > uint32(Incoming) {
			return fmt.Errorf("invalid slot range %v", w)
		}
		*r, next = append(*r, Run{uint16(w[0]), uint16(w[1]), Slot{w[2], uint16(w[3]), Hold(w[4])}}), w[1]+1
	}
	return nil
}

// Table has a record for each slot.
type Table [slot.Count]Slot

// Set overwrites the records of the slots in runs.
func (t *Table) Set(runs Runs) {
	for n, s := range runs.All {
		t[n] = s
	}
}

// Runs returns the records that are not zero.
func (t *Table) Runs() (runs Runs) {
	for first, end := 0, 0; first < len(t); first = end {
		s := t[first]
		for end = first + 1; end < len(t) && t[end] == s; end++ {
		}
		if s != (Slot{}) {
			runs = append(runs, Run{uint16(first), uint16(end - 1), s})
		}
	}
	return runs
}

// MarshalJSON writes the Runs.
func (t *Table) MarshalJSON() ([]byte, error) { return t.Runs().MarshalJSON() }

// UnmarshalJSON reads Runs.
func (t *Table) UnmarshalJSON(b []byte) error {
	var runs Runs
	err := runs.UnmarshalJSON(b)
	*t = Table{}
	t.Set(runs)
	return err
}
