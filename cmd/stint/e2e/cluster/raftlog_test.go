//go:build unix

package cluster

import (
	"cmp"
	"math/rand/v2"
	"testing"
	"time"
)

func eachLogStore(t *testing.T, f func(t *testing.T, store string)) {
	for _, store := range []string{"bolt", "wal"} {
		t.Run(store, func(t *testing.T) { f(t, store) })
	}
}

// TestKillsAndConversionsLoseNoUnit kills a strict server under load, and again while it starts.
func TestKillsAndConversionsLoseNoUnit(t *testing.T) {
	const capacity = 50_000
	take := []string{"THROTTLE", "units", "50000", "1/h"}
	n := &node{t: t, name: "n1", program: mustProgram(t), dir: t.TempDir(), addr: freeAddr(t), env: []string{"STINT_TEST_SNAPSHOT_BYTES=20000"}}
	t.Cleanup(n.kill)
	r, store := rand.New(rand.NewPCG(22, 4)), "wal"
	var acknowledged, unknown int64
	for _, flag := range []string{"", "bolt", "", "wal", "", "bolt", "wal"} {
		args := []string{"--durability", "strict", "--decision-timeout", "1m", "--raft-log=" + flag}
		n.startAlone(args...)
		<-time.After(time.Duration(r.Int64N(int64(30 * time.Millisecond))))
		n.kill()
		n.startAlone(args...)
		if !await(patience, func() bool { _, err := n.ask("EXISTS", "units"); return err == nil || !n.runs() }) || n.fell() {
			t.Fatalf("the server does not start:\n%s", tail(n.text()))
		}
		if store = cmp.Or(flag, store); n.info()["log_store"] != store {
			t.Fatalf("with --raft-log=%s, want %s: %v", flag, store, n.info())
		}
		w, killed := &wire{addr: n.addr}, make(chan struct{})
		for i := 0; ; i++ {
			replies, o, err := w.do(patience, take)
			if o != decided {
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
			if acknowledged, unknown = taken, 0; i == 0 {
				time.AfterFunc(time.Duration(r.Int64N(int64(250*time.Millisecond))), func() { n.kill(); close(killed) })
			}
		}
		<-killed
		w.close()
		unknown = 1
	}
	t.Logf("%d units", acknowledged)
}
