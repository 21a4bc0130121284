package cluster

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/engine/store"
)

// A shard that counts as down gets failure modes, so a busy one must not, and a frozen one must in the end.
func TestAShardsLateLeaderIsKeptForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSplitSim(t, 4, 0, 1, func(_ int, c *Config) {
			c.Slots = func(_ *store.Request, _ bool, dst []uint16) ([]uint16, bool) { return dst, false }
			c.CrossSlot = func() string { return "" }
		})
		defer s.stop()
		time.Sleep(10 * time.Second)
		first, leader := s.node(0), 1
		for leader < 3 && s.node(leader).term.Load() == 0 {
			leader++
		}
		id, err := first.shards.Add(string(s.addr(leader)), false)
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		known := func() bool { return first.shards.PeerLeader(id).Node.ID == string(s.node(leader).id) }

		s.frozen.Store(leader, true) // its Raft traffic goes on
		for since := time.Now(); time.Since(since) < 2500*time.Millisecond; time.Sleep(50 * time.Millisecond) {
			if !known() {
				t.Fatalf("the leader is given up after %v: %+v", time.Since(since), first.shards.PeerLeader(id))
			}
		}
		time.Sleep(3 * time.Second)
		if to := first.shards.PeerLeader(id); known() || !to.Down {
			t.Errorf("after five election timeouts without a report: %+v", to)
		}

		s.frozen.Delete(leader)
		time.Sleep(2 * time.Second)
		if !known() {
			t.Errorf("the leader answers again, but: %+v", first.shards.PeerLeader(id))
		}
	})
}
