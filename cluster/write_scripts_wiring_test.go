package cluster

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/engine/store"
)

func TestALongScriptEndsASharedBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var naps atomic.Int64
		s := newSim(t, 3, 0, func(_ int, c *Config) {
			c.Executor = words{&naps}
			c.Now = func() time.Time { return time.Now().Add(time.Duration(naps.Load())) }
		})
		defer s.stop()
		time.Sleep(5 * time.Second)
		for i, n := range s.nodes {
			for line, want := range map[string]int{"take k 1": 100, "nap 100": 1} {
				b := batchOf(slices.Repeat([]string{line}, 100)...)
				for j := range b.Requests {
					b.Requests[j].Atomic = true
				}
				if _, o := wait(n.Group, b); o != store.Decided || len(b.Requests) != want {
					t.Errorf("node %d, %s: outcome %v, %d ran in one round, want %d", i, line, o, len(b.Requests), want)
				}
			}
		}
	})
}

func TestScriptsThatAreLoadedTogetherShareCommits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, 3, 0, nil)
		defer s.stop()
		time.Sleep(5 * time.Second)
		leader := leaderOf(t, s.nodes)
		for i, n := range s.nodes {
			texts, want := [][]byte{make([]byte, 2<<20+1)}, []byte{0}
			for j := range 15 {
				texts, want = append(texts, fmt.Append(nil, "return ", i, j)), append(want, 1)
			}
			resume := make(chan struct{})
			leader.pauses <- resume
			before := leader.raft.LastIndex()
			time.AfterFunc(100*time.Millisecond, func() { close(resume) })
			if got, o, why := n.Script(store.ScriptLoad, texts...); o != store.Decided || !slices.Equal(got, want) {
				t.Errorf("node %d: %v (%v, %s), want %v", i, got, o, why, want)
			}
			if entries := leader.raft.LastIndex() - before; entries != 1 {
				t.Errorf("node %d: %d entries, want 1", i, entries)
			}
		}
	})
}
