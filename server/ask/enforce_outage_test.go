package ask

import (
	"sync"
	"testing"
	"time"

	"github.com/stint-dev/stint/engine/policy"
)

// A local decision locks both the share and the replicated state, so all must do that in one order.
func TestLocalDecisionsWithOverridesDoNotDeadlock(t *testing.T) {
	n := newNode(t, policy.FailLocal, "POLICY SET api 9 1/h", "OVERRIDE SET api vip OPEN")
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			for range 2000 {
				if d, _, err := n.Enforce([]Limit{{Policy: []byte("api"), Key: []byte("vip"), Cost: 1}}); !d.Allowed {
					t.Errorf("%+v, %v", d, err)
					return
				}
			}
		})
	}
	done := make(chan struct{})
	go func() { all.Wait(); close(done) }()
	select {
	case <-done:
	case <-time.After(30 * time.Second):
		t.Fatal("deadlock")
	}
}

func TestARefusalIs429OnAFollowerThatStillKnowsTheShadow(t *testing.T) {
	n := newNode(t, policy.FailError, "POLICY SET api 1 1/h", "LIMIT api k")
	n.cut, n.State = false, newNode(t, policy.FailError, "POLICY SET api 1 1/h SHADOW").ks
	if d, _, err := n.Enforce([]Limit{{Policy: []byte("api"), Key: []byte("k"), Cost: 1}}); d.Status() != 429 {
		t.Errorf("status %d for %+v, %v", d.Status(), d, err)
	}
}
