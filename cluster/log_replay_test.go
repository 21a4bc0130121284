package cluster

import (
	"testing"
	"time"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/store"
)

// usedOn is what a node's own state says of the key k.
func usedOn(t *testing.T, n *node) int64 {
	tx := n.ks.Begin(n.ks.Latest())
	defer tx.End()
	r, err := tx.Throttle([]byte("k"), slowLimit, 0, limit.Peek)
	if err != nil {
		t.Fatal(err)
	}
	return slowLimit.Capacity - r.Remaining
}

// converge waits until all nodes have one state, and returns what is used of k.
func (s *sim) converge(t *testing.T) int64 {
	soon(t, 10*time.Second, "the states are equal", func() bool {
		want, wantAt := s.node(0).StateHash()
		for _, n := range s.nodes {
			if got, at := n.StateHash(); !isReady(n.Group) || got != want || at != wantAt {
				return false
			}
		}
		return true
	})
	return usedOn(t, s.nodes[0])
}

func TestANodeThatRestartsAloneHasAllButItsLastEntry(t *testing.T) {
	for name, snapshot := range map[string]bool{"from the log": false, "from a snapshot and the log": true} {
		t.Run(name, func(t *testing.T) {
			inSim(t, func(t *testing.T, s *sim) { // it takes one unit
				leader := s.leader()
				alone := s.after(leader)
				time.Sleep(time.Second)
				if snapshot {
					if err := s.node(alone).Snapshot(); err != nil {
						t.Fatal(err)
					}
				}
				for range 9 {
					do(s.node(leader), "take k 1")
				}
				time.Sleep(time.Second)
				s.isolate(alone)
				s.restart(alone)
				if used := usedOn(t, s.nodes[alone]); used != 9 {
					t.Errorf("%d units are known, want 9 of 10", used)
				}
				s.connect(alone)
				if used := s.converge(t); used != 10 {
					t.Errorf("%d units are used after it has rejoined, want 10", used)
				}
			})
		})
	}
}

func TestARestartAppliesNoUncommittedEntry(t *testing.T) {
	inSim(t, func(t *testing.T, s *sim) {
		old := s.leader()
		time.Sleep(time.Second)
		do(s.node(old), "take k 1")
		s.isolate(old)
		if _, o := do(s.node(old), "take k 100"); o != store.Unknown {
			t.Fatalf("outcome %v, want the entry in its log alone", o)
		}
		s.restart(old)
		if used := usedOn(t, s.nodes[old]); used != 2 {
			t.Errorf("%d units are known, want 2", used)
		}
		time.Sleep(3 * time.Second)
		if got, o := do(s.node(s.leader()), "take k 5"); o != store.Decided {
			t.Fatal(got)
		}
		s.connect(old)
		if used := s.converge(t); used != 7 {
			t.Errorf("%d units are used after it has rejoined, want 7", used)
		}
	})
}

func TestANewLeaderProvesTheLastEntryOfItsPredecessor(t *testing.T) {
	inSim(t, func(t *testing.T, s *sim) {
		old := s.leader()
		time.Sleep(time.Second)
		do(s.node(old), "take k 1")
		s.crash(old)
		time.Sleep(time.Second)
		alone := s.leader()
		s.isolate(alone)
		s.restart(alone)
		if used := usedOn(t, s.nodes[alone]); used != 2 {
			t.Errorf("%d units are known, want 2", used)
		}
	})
}
