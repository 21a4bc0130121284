package cluster

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
)

// sleeper takes a second for each command.
type sleeper struct{}

func (sleeper) Execute(_ *engine.Tx, requests []store.Request, out []byte) ([]byte, int) {
	time.Sleep(time.Second)
	return out, len(requests)
}

// TestSlowReadsRunOneAfterTheOther fails when many of them run at once and take all
// processors.
func TestSlowReadsRunOneAfterTheOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, SoloNode, func(c *Config) {
			c.Executor, c.SlowRead = sleeper{}, func(int32) bool { return true }
			c.DecisionTimeout = time.Minute
		})
		n.start()
		defer func() { n.stop(); time.Sleep(time.Minute) }()
		time.Sleep(5 * time.Second)
		const reads = 5
		began := time.Now()
		var clients sync.WaitGroup
		for range reads {
			clients.Go(func() {
				if why, o := do(n.Group, "peek k"); o != store.Decided {
					t.Errorf("outcome %v, %s", o, why)
				}
			})
		}
		clients.Wait()
		if took := time.Since(began); took < reads*time.Second {
			t.Errorf("%d reads of a second each took %v", reads, took)
		}
	})
}

// Neighbouring slow reads of one key arrive in one batch. The proposer must not wait for them.
func TestABatchOfSlowReadsIsASlowRead(t *testing.T) {
	const fast, slow = 0, 1
	g := &Group{cfg: Config{SlowRead: func(cmd int32) bool { return cmd == slow }}}
	for _, c := range []struct {
		requests []store.Request
		want     bool
	}{
		{[]store.Request{{Cmd: slow}, {Cmd: slow}}, true},
		{[]store.Request{{Cmd: slow}, {Cmd: fast}}, false},
		{[]store.Request{{Cmd: fast}, {Cmd: slow}}, false},
		{nil, false},
	} {
		if got := g.isSlowRead(&store.Batch{Requests: c.requests}); got != c.want {
			t.Errorf("%+v: %v, want %v", c.requests, got, c.want)
		}
	}
}
