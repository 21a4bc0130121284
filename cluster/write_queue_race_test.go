package cluster

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
)

func TestADeadlineDuringARetryIsNeverNotApplied(t *testing.T) {
	g := new(Group)
	for range 1000 {
		b := &store.Batch{Done: func(*store.Batch) {}}
		tk := &pendingBatch{batch: b}
		var retries sync.WaitGroup
		retries.Go(func() {
			for i := 0; tk.tryClaim(); i++ {
				tk.mayHaveWritten = true
				tk.state.Store(stateInFlight)
				if i == 1000 || !tk.resetToQueued() {
					return
				}
			}
		})
		for i := 1; !g.abandonBatch(tk, reasonCommitTimeout); i++ {
			if i%2000 == 0 {
				runtime.Gosched()
			}
		}
		retries.Wait()
		if b.Outcome != store.Unknown {
			t.Fatalf("a batch that was sent has the outcome %v", b.Outcome)
		}
	}
}

func TestARoundRunsOutOfTimeAfterAPanic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var naps atomic.Int64
		s := newSim(t, 3, 0, func(_ int, c *Config) {
			c.Now = func() time.Time { return time.Now().Add(time.Duration(naps.Load())) }
		})
		defer s.stop()
		g, resume := s.node(s.leader()), make(chan struct{})
		if err := g.pauseProposer(context.Background(), resume); err != nil {
			t.Fatal(err)
		}
		var nap time.Duration
		for _, run := range []func(*engine.Tx){
			func(*engine.Tx) { naps.Add(int64(nap)) },
			func(*engine.Tx) { nap = maxRoundTime; panic("a fault on purpose") },
		} {
			g.submitBatch(&pendingBatch{batch: &store.Batch{Done: func(*store.Batch) {}}, run: run, arrived: time.Now()})
		}
		close(resume)
		if got, o := do(g, "take k 1"); o != store.Decided {
			t.Error(got)
		}
	})
}
