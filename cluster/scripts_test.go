package cluster

import (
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
