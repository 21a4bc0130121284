package spin

import (
	"runtime"
	"slices"
	"sync"
	"testing"
)

func awaitState(m *Mutex, state uint32) {
	for m.state.Load() != state {
		runtime.Gosched()
	}
}

func TestOneGoroutineHoldsTheLock(t *testing.T) {
	const goroutines, rounds = 8, 500
	for _, processors := range []int{1, 4} {
		defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(processors))
		var m Mutex
		var all sync.WaitGroup
		count := 0
		for range goroutines {
			all.Go(func() {
				for round := range rounds {
					m.Lock()
					before := count
					if round%16 == 0 {
						runtime.Gosched() // so that others sleep
					}
					count = before + 1
					m.Unlock()
				}
			})
		}
		all.Wait()
		if count != goroutines*rounds || !m.TryLock() {
			t.Errorf("%d processors: %d of %d increments, state %d", processors, count, goroutines*rounds, m.state.Load())
		}
	}
}

func TestASleeperIsOvertakenOnlyOnce(t *testing.T) {
	var m Mutex
	var sleeper sync.WaitGroup
	var order []string
	m.Lock()
	sleeper.Go(func() {
		m.Lock()
		defer m.Unlock()
		order = append(order, "sleeper")
	})
	awaitState(&m, heldWake)
	// As if another goroutine had taken the lock between Unlock and the sleeper's waking.
	m.state.Store(held)
	m.gate.Unlock()
	awaitState(&m, heldHandOff)
	m.Unlock()
	m.Lock()
	order = append(order, "runner")
	m.Unlock()
	sleeper.Wait()
	if !slices.Equal(order, []string{"sleeper", "runner"}) {
		t.Errorf("the lock went to %v", order)
	}
}

func TestUnlockOfAFreeLockPanics(t *testing.T) {
	defer func() {
		if recover() == nil {
			t.Error("no panic")
		}
	}()
	new(Mutex).Unlock()
}
