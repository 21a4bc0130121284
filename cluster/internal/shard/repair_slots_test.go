package shard

import (
	"testing"

	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine/slot"
)

func TestWhatShard2RepairsAfterARecovery(t *testing.T) {
	var unchanged state.Slot
	for name, c := range map[string]struct {
		own, newest, want state.Slot
		waits             bool
	}{
		"nothing is lost":                 {own: record(2, 2, state.Owned), newest: record(2, 2, state.Absent), want: unchanged},
		"another's slot has moved":        {own: record(0, 1, state.Absent), newest: record(2, 3, state.Owned), want: unchanged},
		"a copy is on its way":            {own: record(2, 2, state.Incoming), newest: record(2, 2, state.Sealed), want: unchanged},
		"its seal is still there":         {own: record(3, 3, state.Sealed), newest: record(3, 3, state.Owned), want: unchanged},
		"it forgot to own":                {own: record(2, 2, state.Incoming), newest: record(2, 2, state.Absent), want: record(2, 2, state.Owned)},
		"it forgot all of a move to it":   {own: record(0, 1, state.Absent), newest: record(2, 2, state.Absent), want: record(2, 2, state.Owned)},
		"it forgot a move from it":        {own: record(2, 2, state.Owned), newest: record(3, 3, state.Owned), want: record(3, 3, state.Sealed)},
		"it forgot a seal":                {own: record(2, 2, state.Owned), newest: record(3, 3, state.Incoming), want: record(3, 3, state.Sealed)},
		"its seal is for removed shard 4": {own: record(3, 4, state.Sealed), newest: record(3, 4, state.Sealed), want: record(7, 2, state.Owned)},
		"that has passed the slot on":     {own: record(3, 4, state.Sealed), newest: record(4, 1, state.Owned), want: record(4, 1, state.Sealed)},
		"it forgot a move from that":      {own: record(0, 4, state.Absent), newest: record(2, 4, state.Absent), want: record(6, 2, state.Owned)},
		"it forgot to own one from that":  {own: record(3, 2, state.Incoming), newest: record(3, 2, state.Incoming), want: record(7, 2, state.Owned)},
		"shard 5 is not listed yet":       {own: record(0, 1, state.Absent), newest: record(2, 5, state.Absent), want: unchanged},
		"the slot moves on among others":  {own: record(2, 2, state.Owned), newest: record(4, 1, state.Sealed), want: unchanged, waits: true},
		"the slot is on its way back":     {own: record(2, 2, state.Owned), newest: record(4, 2, state.Sealed), want: unchanged, waits: true},
	} {
		s, all := &state.Shard{ID: 2, Unverified: true, Catalog: state.Catalog{LastID: 4, Members: []state.ShardMember{{ID: 1}, {ID: 2}, {ID: 3}}}}, new(state.Table)
		all.Set(state.Runs{{Last: slot.Count - 1, Slot: record(1, 1, state.Owned)}})
		s.Slots[7], all[7] = c.own, c.newest
		e, got := planSlotRepairs(s, all), new(state.Table)
		got.Set(e.Slots)
		if got[7] != c.want || e.Verified == c.waits {
			t.Errorf("%s: got %+v", name, e)
		}
	}
}
