package shard

import (
	"reflect"
	"testing"

	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine/slot"
)

func TestWhoGetsTheSlotsOfLostShard3(t *testing.T) {
	runs := func(records ...state.Slot) (all state.Runs) {
		for n, r := range records {
			all.Add(uint16(n), r)
		}
		return append(all, state.Run{First: uint16(len(records)), Last: slot.Count - 1, Slot: record(1, 1, state.Owned)})
	}
	var unknown state.Slot
	live := []report{
		{ID: 1, Slots: runs(record(2, 3, state.Absent), record(2, 2, state.Absent), record(2, 3, state.Absent), record(2, 2, state.Sealed))},
		{ID: 2, Slots: runs(unknown, record(3, 3, state.Sealed), record(3, 2, state.Incoming), record(2, 2, state.Incoming))},
	}
	want := map[int]state.Runs{
		1: {{First: 0, Last: 0, Slot: record(4, 1, state.Owned)}},
		2: {{First: 1, Last: 2, Slot: record(5, 2, state.Owned)}},
	}
	if got := assignOrphanedSlots(live, new(state.Table)); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
