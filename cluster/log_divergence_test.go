package cluster

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
)

// diskImage copies the log, term and identity of a node that has no snapshot.
func diskImage(t *testing.T, from *memLog) *memLog {
	image := newMemLog()
	last, _ := from.LastIndex()
	for i := uint64(1); i <= last; i++ {
		e := new(raft.Log)
		if err := from.GetLog(i, e); err != nil {
			t.Fatal(err)
		}
		_ = image.StoreLog(e)
	}
	for _, k := range [][]byte{keyNode, keyIncarnation, keyCluster} {
		v, _ := from.Get(k)
		_ = image.Set(k, v)
	}
	term, _ := from.GetUint64([]byte(keyTerm))
	_ = image.SetUint64([]byte(keyTerm), term)
	return image
}

// simWithFailures is a cluster of three whose nodes may fail.
func simWithFailures(t *testing.T) *sim {
	return newSim(t, 3, 0, func(_ int, c *Config) { c.Fatal = func(error) {} })
}

func takeKeys(t *testing.T, g *Group, prefix string, n int) {
	t.Helper()
	for i := range n {
		soon(t, 20*time.Second, "a decision", func() bool { _, o := do(g, fmt.Sprint("take ", prefix, i, " 1")); return o == store.Decided })
	}
}

// awaitFailure waits until a node has stopped by itself, with this advice.
func (s *sim) awaitFailure(t *testing.T, i int, advice string) {
	t.Helper()
	soon(t, 30*time.Second, "the node has stopped serving", func() bool { return s.node(i).failure() != nil })
	if status := s.node(i).Status(); status.Serving || !strings.Contains(status.Why, advice) {
		t.Errorf("serving %v: %s", status.Serving, status.Why)
	}
	s.halt(i)
}

// refusesToStart checks that a halted node starts only with an empty directory, and starts it so.
func (s *sim) refusesToStart(t *testing.T, i int) {
	t.Helper()
	ks, _ := engine.New(engine.Options{})
	c := s.nodes[i].cfg
	c.Keyspace = ks
	if _, err := Open(c); err == nil || !strings.Contains(err.Error(), "empty data directory") {
		t.Fatalf("the next start: %v", err)
	}
	s.wipe(i)
}

func (s *sim) awaitEqualStates(t *testing.T) {
	t.Helper()
	soon(t, time.Minute, "all nodes are ready and have one state", func() bool {
		want, wantAt := s.node(0).StateHash()
		for i := range s.nodes {
			if got, at := s.node(i).StateHash(); got != want || at != wantAt || !isReady(s.node(i)) {
				return false
			}
		}
		return true
	})
}

// A leader commits with one follower while the other is cut off. Its disk is then restored, and it forms a quorum with
// the follower that knows nothing either.
func TestAFollowerOfARestoredLeaderDoesNotKeepTheLostEntries(t *testing.T) {
	for name, c := range map[string]struct {
		lost               int
		snapshot, sameTerm bool
	}{
		"in its log":          {lost: 50},
		"in its snapshot":     {lost: 50, snapshot: true},
		"compacted":           {lost: 2 * minTrailingLogs, snapshot: true},
		"under the same term": {lost: 50, sameTerm: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSim(t, 3, 0, func(_ int, c *Config) { c.Fatal, c.SnapshotBytes = func(error) {}, 16<<10 })
				defer s.stop()
				restored := s.leader()
				witness, lagging := s.after(restored), s.after(s.after(restored))
				takeKeys(t, s.node(restored), "both", 1)
				time.Sleep(time.Second)
				s.halt(lagging)
				image := diskImage(t, s.nodes[restored].log)
				if c.sameTerm {
					if err := s.node(restored).Transfer(s.nodes[witness].name); err != nil {
						t.Fatal(err)
					}
				}
				takeKeys(t, s.node(restored), "lost", c.lost)
				time.Sleep(time.Second)
				if c.snapshot {
					if err := s.node(witness).Snapshot(); err != nil {
						t.Fatal(err)
					}
				}
				s.isolate(witness)
				s.halt(restored)
				s.nodes[restored].log, s.nodes[restored].snaps = image, newMemSnapshots()
				s.start(restored)
				s.start(lagging)
				takeKeys(t, s.node(restored), "new", 60)
				s.connect(witness)
				if c.snapshot || c.sameTerm {
					s.awaitFailure(t, witness, "empty data directory")
					s.refusesToStart(t, witness)
				} else {
					s.awaitFailure(t, witness, "restart this node")
				}
				s.start(witness)
				s.awaitEqualStates(t)
			})
		})
	}
}

// A release without these checks may have left a node with a wrong state.
func TestANodeThatFencesWhatTheOthersApplyStops(t *testing.T) {
	for _, has := range []string{"another term", "more entries"} {
		t.Run(has, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := simWithFailures(t)
				defer s.stop()
				leader := s.leader()
				wrong := s.after(leader)
				g := s.node(wrong)
				time.Sleep(2 * time.Second)
				last := g.state.View().Last
				apply := func(term, n uint64) {
					g.state.Apply(&raft.Log{Index: g.state.Index(), Term: term, Data: state.AppendEntry(nil, state.Effects, term, n, 1)})
				}
				if has == "more entries" {
					apply(last.Term, last.N+1)
					apply(last.Term, last.N+2)
				} else {
					apply(last.Term+1, 1)
				}
				takeKeys(t, s.node(leader), "k", 2)
				s.awaitFailure(t, wrong, "empty data directory")
				s.refusesToStart(t, wrong)
				s.start(wrong)
				s.awaitEqualStates(t)
			})
		})
	}
}
