package admin

import (
	"maps"
	"net/http"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/backend/router"
	"github.com/stint-dev/stint/server/internal/handlers/introspect"
)

type fakeShards struct {
	router.Group
	all *store.ShardMap
}

func (f fakeShards) Shards() *store.ShardMap { return f.all }
func (fakeShards) MoveCounts() store.MoveCounts {
	return store.MoveCounts{Slots: 706, Keys: 707, Pauses: 708, PauseNanos: 2.5e9}
}

// sharded is full as a node of shard self, with the shards 1 and 3. The first is down and stalled, the other behind.
func sharded(self int) *introspect.Server {
	s := full()
	m := &store.ShardMap{Self: self, SlotOwners: new(store.SlotOwners), Rebalancing: true, Shards: []store.Shard{
		{ID: 1, Slots: 16000, Planned: 8193, Down: "no leader", Stalled: "full"}, {ID: 3, Slots: 384, Planned: 8191, Behind: true},
	}}
	m.Unsettled.Add(5)
	m.Unsettled.Add(6)
	s.Router = &router.Router{Group: fakeShards{all: m}}
	c := &s.Router.Counts
	c.Routed.Store(701)
	c.Rerouted.Store(702)
	c.Spanning.Store(703)
	c.Kept.Store(704)
	c.CrossSlot.Store(705)
	return s
}

func TestShardsAreShown(t *testing.T) {
	got := scrape(t, sharded(3))
	maps.DeleteFunc(got, func(name string, _ float64) bool { return !strings.Contains(name, "shard") })
	want := map[string]float64{
		`stint_shard_info{shard="3"}`: 1, "stint_shard_removed": 0, "stint_shard_rebalancing": 1, "stint_shard_unsettled_slots": 2,
		`stint_shard_up{shard="1"}`: 0, `stint_shard_up{shard="3"}`: 1,
		`stint_shard_slots{shard="1"}`: 16000, `stint_shard_slots{shard="3"}`: 384,
		`stint_shard_planned_slots{shard="1"}`: 8193, `stint_shard_planned_slots{shard="3"}`: 8191,
		`stint_shard_behind{shard="1"}`: 0, `stint_shard_behind{shard="3"}`: 1,
		`stint_shard_stalled{shard="1"}`: 1, `stint_shard_stalled{shard="3"}`: 0,
		"stint_shard_routed_commands_total": 701, "stint_shard_rerouted_batches_total": 702, "stint_shard_spanning_requests_total": 703,
		"stint_shard_kept_requests_total": 704, "stint_shard_crossslot_commands_total": 705,
		"stint_shard_moved_slots_total": 706, "stint_shard_moved_keys_total": 707, "stint_shard_move_pauses_total": 708, "stint_shard_move_pause_seconds_total": 2.5,
		`stint_raft_is_leader{shard="3"}`: 1, `stint_raft_commit_index{shard="3"}`: 603, `stint_raft_applied_index{shard="3"}`: 604,
	}
	if !maps.Equal(got, want) {
		t.Errorf("%v\nwant %v", got, want)
	}
	if v := scrape(t, sharded(2))["stint_shard_removed"]; v != 1 {
		t.Errorf("stint_shard_removed of a removed shard is %v", v)
	}
}

func TestOnlyTheOwnShardDecidesReadiness(t *testing.T) {
	awaiting := func(s *introspect.Server) *introspect.Server { s.AwaitShard = true; return s }
	for name, tc := range map[string]struct {
		node *introspect.Server
		want string
	}{
		"another shard is down": {sharded(3), "ok"},
		"removed":               {sharded(2), "has been removed"},
		"not added yet":         {awaiting(full()), "stint shards add"},
		"added":                 {awaiting(sharded(3)), "ok"},
	} {
		for _, mode := range []policy.FailMode{policy.FailError, policy.FailOpen} {
			for _, path := range []string{"/readyz", "/readyz?serving"} {
				tc.node.Asker.Mode = mode
				if code, body := get(t, tc.node, path); !strings.Contains(body, tc.want) || (code == http.StatusOK) != (tc.want == "ok") {
					t.Errorf("%s, --fail %v, %s: %d %q, want %q", name, mode, path, code, body, tc.want)
				}
			}
		}
	}
}
