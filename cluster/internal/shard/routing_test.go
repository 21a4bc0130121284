package shard

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine"
)

// Nothing refreshes the map here, as when a busy machine leaves the goroutine that does so waiting.
func TestTheMapIsNeverBehindTheCommittedSlots(t *testing.T) {
	ks, err := engine.New(engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	committed := state.New(state.Options{Keyspace: ks, Now: time.Now, Changed: func() {}, Fatal: func(err error) { t.Fatal(err) }})
	commit := func(e state.ShardEdit) {
		n, scripts := committed.Index()+1, committed.EditScripts()
		committed.Apply(&raft.Log{Index: n, Term: 1, Data: scripts.Append(e.Append(state.AppendEntry(nil, state.WithShard, 1, n, 1)))})
	}
	co := New(t.Context(), nil, Config{State: committed})
	if m := co.Map(); m != nil {
		t.Fatalf("a cluster that is no shard has the map %+v", m)
	}
	commit(state.ShardEdit{Set: "s", ID: 2, Catalog: &state.Catalog{LastID: 3, Members: []state.ShardMember{{ID: 1}, {ID: 2}, {ID: 3}}}})
	co.peers.set, co.peers.self = "s", 2
	co.peers.publishRoutingMap(false)

	const moving = 8520
	for _, step := range []struct {
		name      string
		slot      state.Slot
		unsettled bool
	}{
		{"copied", record(1, 2, state.Incoming), true},
		{"owned", record(1, 2, state.Owned), false},
		{"sealed", record(2, 3, state.Sealed), true},
		{"dropped", record(2, 3, state.Absent), false},
	} {
		commit(state.ShardEdit{Slots: state.Runs{{First: moving, Last: moving, Slot: step.slot}}})
		m := co.Map()
		if m.Owner[moving] != step.slot.Owner || m.Unsettled.Has(moving) != step.unsettled {
			t.Errorf("%s: the map has the owner %d and unsettled %v, want %d and %v", step.name, m.Owner[moving], m.Unsettled.Has(moving), step.slot.Owner, step.unsettled)
		}
		if co.Map() != m {
			t.Errorf("%s: the map is built again without a change", step.name)
		}
	}
}
