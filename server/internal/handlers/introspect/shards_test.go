package introspect

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/slot"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/health"
	"github.com/stint-dev/stint/server/internal/backend/router"
	"github.com/stint-dev/stint/server/internal/network"
)

// fakeShards records what it is asked to change.
type fakeShards struct {
	router.Group
	Cluster
	status store.ClusterStatus
	all    *store.ShardMap
	err    error
	asked  []any
}

func (f *fakeShards) Status() store.ClusterStatus                { return f.status }
func (f *fakeShards) Shards() *store.ShardMap                    { return f.all }
func (f *fakeShards) ListShards(context.Context) *store.ShardMap { return f.all }
func (f *fakeShards) MoveCounts() store.MoveCounts               { return store.MoveCounts{} }
func (f *fakeShards) StopRebalance() error                       { f.asked = append(f.asked, "stop"); return f.err }

func (f *fakeShards) AddShard(addr string, force bool) (int, error) {
	f.asked = append(f.asked, addr, force)
	return 7, f.err
}

func (f *fakeShards) Rebalance(r store.Rebalance) (store.Progress, error) {
	f.asked = append(f.asked, r)
	return store.Progress{Moved: 3, Total: 5, Stalled: "full"}, f.err
}

func shardedServer() (*Server, *fakeShards) {
	f := &fakeShards{status: store.ClusterStatus{State: "leader", Serving: true, ClusterID: "c1", Nodes: []store.ClusterNode{{NodeID: "n1", Addr: "h:1", Leader: true, Alive: true}}}}
	s := newServer()
	s.Traffic = func() network.RedisStats { return network.RedisStats{} }
	s.Cluster, s.Router = f, &router.Router{Group: f}
	return s, f
}

func TestShardsPassesOnOnlyValidRequests(t *testing.T) {
	for _, tc := range []struct{ line, reply, asked string }{
		{"SHARDS ADD h:2", ":7", "[h:2 false]"},
		{"SHARDS ADD h:2 force", ":7", "[h:2 true]"},
		{"SHARDS REBALANCE TOKEN t", "moved :3 $5 total :5 $4 done :0 $7 stalled $4 full", "[{t 0 false}]"},
		{"SHARDS REMOVE 2 TOKEN LOST", "moved", "[{LOST 2 false}]"},
		{"SHARDS REMOVE 2 lost token t", "moved", "[{t 2 true}]"},
		{"SHARDS STOP", "+OK", "[stop]"},
		{"SHARDS LIST", "cluster-id $2 c1 $4 self :1 $5 slots :16384", "[]"},

		{"SHARDS ADD h:2 NOW", "want FORCE", "[]"},
		{"SHARDS ADD h:2 FORCE FORCE", "wrong number", "[]"},
		{"SHARDS ADD " + strings.Repeat("h", 300), "host:port", "[]"},
		{"SHARDS REBALANCE LOST", "SHARDS REBALANCE [TOKEN token]", "[]"},
		{"SHARDS REBALANCE TOKEN", "wrong number", "[]"},
		{"SHARDS REBALANCE TOKEN a TOKEN b", "-ERR invalid option", "[]"},
		{"SHARDS REBALANCE TOKEN " + strings.Repeat("t", 65), "1 to 64 bytes", "[]"},
		{"SHARDS REMOVE 0", "SHARDS LIST", "[]"}, // that would be a rebalance
		{"SHARDS REMOVE 65538", "SHARDS LIST", "[]"},
		{"SHARDS REMOVE two", "SHARDS LIST", "[]"},
	} {
		s, f := shardedServer()
		reply := strings.Join(strings.Fields(call(t, s, newConn(s), strings.Fields(tc.line)...)), " ")
		if !strings.Contains(reply, tc.reply) || fmt.Sprint(f.asked) != tc.asked {
			t.Errorf("%s: %s and %v, want %s and %s", tc.line, reply, f.asked, tc.reply, tc.asked)
		}
	}
}

func TestShardsSaysWhatIsMissing(t *testing.T) {
	portless, f := shardedServer()
	f.status.Nodes[0].Addr = "local"
	refusing, f := shardedServer()
	f.err = errors.New("it is not empty")
	for s, want := range map[*Server]string{newServer(): "no Raft log. Restart it with --raft-addr", portless: "no Raft port", refusing: "-ERR it is not empty"} {
		for _, line := range []string{"SHARDS ADD h:2", "SHARDS REBALANCE", "SHARDS REMOVE 2", "SHARDS STOP"} {
			if reply := call(t, s, newConn(s), strings.Fields(line)...); !strings.Contains(reply, want) {
				t.Errorf("%s: %s, want %s", line, reply, want)
			}
		}
	}
}

func TestWithoutATokenEachConnectionIsAnOperator(t *testing.T) {
	s, f := shardedServer()
	first, second := newConn(s), newConn(s)
	second.ID = first.ID + 1
	call(t, s, first, "SHARDS", "REBALANCE")
	call(t, s, first, "SHARDS", "REBALANCE")
	call(t, s, second, "SHARDS", "REBALANCE")
	if f.asked[0] != f.asked[1] || f.asked[0] == f.asked[2] {
		t.Errorf("the requests are %v", f.asked)
	}
}

// TestHealthReadsTheShardsInInfo holds both sides of INFO together.
func TestHealthReadsTheShardsInInfo(t *testing.T) {
	s, f := shardedServer()
	problems := func() (names []string) {
		for _, p := range health.Judge(health.Parse(s.Info(nil))) {
			names = append(names, p.Name+": "+p.Title)
		}
		return names
	}
	if info := s.Info(nil); strings.Contains(info, "shard") || problems() != nil {
		t.Errorf("without shards: %q\n%s", problems(), info)
	}
	s.AwaitShard = true
	if fmt.Sprint(problems()) != "[shard_awaited: This cluster waits to become a shard]" {
		t.Errorf("before it is added: %q", problems())
	}

	f.all = &store.ShardMap{Self: 1, SlotOwners: new(store.SlotOwners), Shards: []store.Shard{{ID: 1}, {ID: 3}, {ID: 4}}}
	for n := range f.all.Owner {
		f.all.Owner[n] = []uint16{1, 3, 4}[n/7%3]
	}
	shardOf := health.Parse(s.Info(nil)).ShardOf()
	for i := range 50 {
		key := fmt.Sprint("api:", i)
		if got, want := shardOf(key), int(f.all.Owner[slot.Of([]byte(key))]); got != want {
			t.Errorf("%s is on shard %d, want %d", key, got, want)
		}
	}
	if problems() != nil {
		t.Errorf("healthy shards: %q", problems())
	}

	f.all.Shards = []store.Shard{
		{ID: 1, Stalled: "shard 3 is down, a=b"},
		{ID: 3, Down: "no leader", Behind: true},
		{ID: 4, Behind: true, Memory: 95 << 20, MaxMemory: 100 << 20, Nodes: []store.ClusterNode{{NodeID: "n2", Voter: true, Contact: 1}, {NodeID: "n3", Voter: true, Contact: -1}}},
	}
	want := []string{
		"shard: Shard 3 is down", "rebalance: The slots of shard 1 do not move", "catalog: Shard 4 is behind",
		"memory: The memory of shard 4 is nearly full", "node: Node n2 of shard 4 does not respond",
	}
	if got := problems(); !reflect.DeepEqual(got, want) {
		t.Errorf("%q\nwant %q", got, want)
	}
	f.all.Self = 2
	if fmt.Sprint(problems()) != "[shard_removed: The shard of this node has been removed]" {
		t.Errorf("removed: %q", problems())
	}
}
