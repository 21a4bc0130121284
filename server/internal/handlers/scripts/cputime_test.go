package scripts

import (
	"testing"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/server/internal/command"
)

// TestBudgetOfScripts: a moving window needs some 100 ms for a million units on a 2 GHz core, and must succeed
// on one half as fast. An endless script must end long before the commands behind it time out, after 500 ms.
func TestBudgetOfScripts(t *testing.T) {
	ks, err := engine.New(engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	for work, want := range map[time.Duration]bool{220 * time.Millisecond: true, 251 * time.Millisecond: false} {
		tx := ks.Begin(0)
		r := runner{Library: New(), ctx: &command.Ctx{Tx: tx}, number: 1}
		r.Continue()
		r.Continue()
		r.cpuAtStart = threadCPUTime() - work
		if got := r.Continue() > 0; got != want {
			t.Errorf("after %v of work the script goes on: %v, want %v", work, got, want)
		}
		r.releaseSlotAndThread()
		tx.End()
	}
}

// TestWaitingIsNoWork has a script that others wait for get a processor late. It fails when the script is
// stopped for that.
func TestWaitingIsNoWork(t *testing.T) {
	ks, err := engine.New(engine.Options{})
	if err != nil {
		t.Fatal(err)
	}
	tx := ks.Begin(0)
	defer tx.End()
	r := runner{Library: New(), ctx: &command.Ctx{Tx: tx}, number: 1}
	defer r.releaseSlotAndThread()
	r.Continue()
	r.begun = r.begun.Add(-10 * exclusiveTime)
	if r.Continue() <= 0 {
		t.Error(r.stopReason)
	}
	r.cpuAtStart -= 10 * exclusiveTime
	if r.Continue() > 0 {
		t.Error("a script that has worked for long goes on")
	}
}
