//go:build unix && integration

package cluster

import (
	"cmp"
	"testing"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/server/embedded"
)

// TestKillsAndConversionsLoseNoUnit kills a strict server under load, and again while it starts.
func TestKillsAndConversionsLoseNoUnit(t *testing.T) {
	const capacity = 50_000
	take := []string{"THROTTLE", "units", "50000", "1/h"}
	t.Parallel()
	b := processes(t)
	n := b.Add("n1")
	n.Config.Durability, n.Config.DecisionTimeout, n.Config.EnableDebugCommand = embedded.DurabilityStrict, time.Minute, true
	n.Env = []string{"STINT_TEST_SNAPSHOT_BYTES=20000"}
	r, store := seeded(t), "wal"
	var acknowledged, unknown int64
	for _, flag := range []string{"", "bolt", "", "wal", "", "bolt", "wal"} {
		n.Config.Raft.Log = flag
		starting := harness.Launch(t, harness.Command{Args: n.Flags(), Env: n.Env, Output: n})
		during(between(r, 0, 30*time.Millisecond))
		starting.Kill()
		if starting.Crashed() {
			t.Fatalf("the server does not start:\n%s", n.LogTail())
		}
		n.Start()
		n.Must("EXISTS", "units")
		store = cmp.Or(flag, store)
		if raftInfo(n)["log_store"] != store {
			t.Fatalf("with --raft-log=%s, want %s: %v", flag, store, raftInfo(n))
		}
		w, killed := b.connect(n), make(chan struct{})
		for i := 0; ; i++ {
			replies, o, err := exchange(w, patience, take)
			if o != harness.Decided {
				if i == 0 {
					t.Fatal(replies, err)
				}
				break
			}
			acknowledged++
			taken := capacity - replies[0].([]any)[2].(int64)
			if taken < acknowledged || taken > acknowledged+unknown {
				t.Fatalf("on %s, %d units are taken, and %d were acknowledged", store, taken, acknowledged)
			}
			acknowledged, unknown = taken, 0
			if i == 0 {
				time.AfterFunc(time.Duration(r.Int64N(int64(250*time.Millisecond))), func() { n.Kill(); close(killed) })
			}
		}
		<-killed
		w.Close()
		unknown = 1
	}
	t.Logf("%d units", acknowledged)
}
