package dispatch

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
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

// losing is a store whose leader is lost before it answers.
type losing struct{ store.Store }

func (losing) Run(b *store.Batch) bool {
	b.Outcome, b.Why = store.Unknown, "a test"
	return true
}

func TestAModeThatAnswersForALostDecisionIsCountedAndShown(t *testing.T) {
	for mode, want := range map[policy.FailMode][]ModeCount{
		policy.FailOpen:  {{Policy: "api", Mode: policy.FailOpen, Answered: 1, Active: true}},
		policy.FailLocal: {{Policy: "api", Mode: policy.FailClosed, Answered: 1, Active: true}},
		policy.FailError: nil,
	} {
		n := newNode(t, mode, "POLICY SET api 9 1/h")
		n.Asker.Store = losing{}
		d, _, _ := n.Enforce([]Limit{{Policy: []byte("api"), Key: []byte("k"), Cost: 1}})
		if got := n.Counts(); !slices.Equal(got, want) || d.Allowed != (mode == policy.FailOpen) {
			t.Errorf("--fail %s: allowed %t, counts %+v, want %+v", mode, d.Allowed, got, want)
		}
	}
}

func TestAModeIsFailingForASecondAfterItsAnswer(t *testing.T) {
	n := newNode(t, policy.FailOpen, "POLICY SET strict 9 1/h FAIL error")
	synctest.Test(t, func(t *testing.T) {
		n.ask(t, "LIMIT strict k")
		if n.Failing() {
			t.Error("after an error, which its caller sees")
		}
		n.ask(t, "THROTTLE k 9 1")
		<-time.After(time.Second - 1)
		if !n.Failing() {
			t.Error("not for a whole second")
		}
		<-time.After(1)
		if n.Failing() {
			t.Error("for longer than a second")
		}
	})
}

// A single node loses a decision only after its final flush, when a handler of the host may still be running.
func TestASingleNodeAnswersALostDecisionWithoutAnOutage(t *testing.T) {
	for _, mode := range []policy.FailMode{policy.FailOpen, policy.FailClosed} {
		n := newNode(t, mode, "POLICY SET api 9 1/h")
		n.Asker.Store, n.Clock, n.Nodes = losing{}, nil, nil
		d, ok, _ := n.Enforce([]Limit{{Policy: []byte("api"), Key: []byte("k"), Cost: 1}})
		if !ok || d.Allowed != (mode == policy.FailOpen) || n.Outage() {
			t.Errorf("--fail %s: answered %t, allowed %t, outage %t", mode, ok, d.Allowed, n.Outage())
		}
	}
}
