package cluster

import (
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/seeded"
	"github.com/stint-dev/stint/engine/store"
)

// slowLog holds writes of entries back until it is let go.
type slowLog struct {
	*memLog
	mu   sync.Mutex
	gate chan struct{} // nil: open
}

func (l *slowLog) StoreLogs(ls []*raft.Log) error {
	l.mu.Lock()
	gate := l.gate
	l.mu.Unlock()
	if gate != nil {
		<-gate
	}
	return l.memLog.StoreLogs(ls)
}

func (l *slowLog) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

// heldBack runs two batches that both want the last unit while the log is slow. It
// says whether a reply came before the log was written, and how many were allowed.
func heldBack(t *testing.T, bug seeded.Bug) (early bool, allowed int) {
	synctest.Test(t, func(t *testing.T) {
		l := &slowLog{memLog: newMemLog()}
		n := newNode(t, "solo", func(c *Config) { c.Log, c.bug, c.DecisionTimeout = l, bug, time.Hour })
		n.start()
		defer func() { n.stop(); time.Sleep(time.Minute) }()
		if got, o := do(n.Group, "take k 999999"); o != store.Decided {
			t.Fatal(got)
		}
		synctest.Wait() // with a reply that is early the entry may still be on its way
		gate := make(chan struct{})
		l.mu.Lock()
		l.gate = gate
		l.mu.Unlock()
		replies := make(chan string, 2)
		for range 2 {
			go func() {
				got, _ := do(n.Group, "take k 1")
				replies <- got
			}()
			synctest.Wait()
		}
		early = len(replies) > 0
		l.mu.Lock()
		l.gate = nil
		l.mu.Unlock()
		close(gate)
		for range 2 {
			if strings.HasPrefix(<-replies, "1 ") {
				allowed++
			}
		}
	})
	return early, allowed
}

func TestRepliesWaitForTheLogAndForWhatTheySaw(t *testing.T) {
	if early, allowed := heldBack(t, seeded.None); early || allowed != 1 {
		t.Errorf("a reply came before its entry was written: %v; %d of two got the last unit", early, allowed)
	}
	if early, _ := heldBack(t, seeded.EarlyReply); !early {
		t.Error("the fault earlyreply is not noticed")
	}
	if _, allowed := heldBack(t, seeded.EarlyDrop); allowed != 2 {
		t.Error("the fault earlydrop is not noticed")
	}
}

// TestWhatCannotBeCommittedIsUnknown stops the log for good: what had effects is
// unknown after the time for a decision, what was still waiting was not applied.
func TestWhatCannotBeCommittedIsUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &slowLog{memLog: newMemLog()}
		n := newNode(t, "solo", func(c *Config) { c.Log, c.DecisionTimeout = l, 500*time.Millisecond })
		n.start()
		if got, o := do(n.Group, "take k 1"); o != store.Decided {
			t.Fatal(got)
		}
		synctest.Wait()
		gate := make(chan struct{})
		l.mu.Lock()
		l.gate = gate
		l.mu.Unlock()
		outcomes := make(chan store.Outcome, 2)
		for range 2 {
			go func() {
				begun := time.Now()
				_, o := do(n.Group, "take k 1")
				if took := time.Since(begun); took < 500*time.Millisecond || took > 600*time.Millisecond {
					t.Errorf("an answer after %v", took)
				}
				outcomes <- o
			}()
			synctest.Wait()
		}
		if a, b := <-outcomes, <-outcomes; a+b != store.Unknown+store.NotApplied {
			t.Errorf("the outcomes are %v and %v", a, b)
		}
		l.mu.Lock()
		l.gate = nil
		l.mu.Unlock()
		close(gate)
		if got, o := do(n.Group, "peek k"); o != store.Decided || got != "999998;" {
			t.Errorf("%q (%v) are left", got, o)
		}
		n.stop()
		time.Sleep(time.Minute)
	})
}
