package cluster

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/engine/store"
)

// TestAnAtomicBatchIsOneForEveryone takes from two keys together, through the leader and the
// others, with more replies between them than a batch may have. It fails when somebody sees
// that only one was taken from, or when what a Savepoint has undone is there, or its batch is not.
func TestAnAtomicBatchIsOneForEveryone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, 3, 0, nil)
		defer s.stop()
		time.Sleep(5 * time.Second)
		const rounds = 20
		var clients sync.WaitGroup
		for i, n := range s.nodes {
			clients.Go(func() {
				for range rounds {
					got, o := atomically(n.Group, "take a 1", fmt.Sprint("long ", store.ReplyBytes), "undo a 5", "take b 1")
					if _, left, ok := strings.Cut(got, "undone;"); o != store.Decided || !ok || len(got) < store.ReplyBytes || left[:2] != "1 " {
						t.Errorf("node %d: outcome %v, %d bytes of replies", i, o, len(got))
					}
				}
			})
			clients.Go(func() {
				for range rounds {
					got, o := atomically(n.Group, "peek a", "peek b")
					if both := strings.Split(got, ";"); o != store.Decided || both[0] != both[1] {
						t.Errorf("node %d: outcome %v, %q are left", i, o, got)
					}
				}
			})
		}
		clients.Wait()
		if got, _ := do(s.nodes[0].Group, "peek a", "peek b"); got != strings.Repeat(fmt.Sprint(slowLimit.Capacity-3*rounds, ";"), 2) {
			t.Errorf("%q are left", got)
		}
	})
}
