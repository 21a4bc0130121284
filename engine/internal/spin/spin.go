// Package spin has a mutex for locks that are held for microseconds, by goroutines for which a sleep costs far more.
//
// An event loop is locked to its thread, so putting it to sleep and waking it takes two hand-overs between threads, and
// all its connections wait meanwhile. sync.Mutex gives up after a few microseconds, which is less than a group of
// decisions or a step of a flush holds a stripe.
package spin

import (
	"runtime"
	"sync"
	"sync/atomic"
)

// Mutex is a lock whose waiters spin for a bounded time before they sleep. The zero value is unlocked.
//
// A running goroutine may overtake a sleeper, because the lock would be idle while the sleeper wakes up. But sleepers
// queue, and the first of them is handed the lock if it has to sleep a second time. So none starves.
type Mutex struct {
	queue sync.Mutex // held by the first sleeper; the others wait for it
	gate  sync.Mutex // the first sleeper locks it twice, and Unlock lets it through
	state atomic.Uint32
}

// States of a Mutex. Only the first sleeper sets the last two, and only Unlock ends them.
const (
	free        uint32 = iota
	held               // and Unlock has nothing else to do
	heldWake           // held, and Unlock wakes the first sleeper
	heldHandOff        // held, and Unlock hands it to the first sleeper
)

// A waiter polls the lock about every 100 processor cycles. The bounds are counts, because the engine has no clock.
const (
	// maxPolls takes about 100 µs at 2 GHz. A holder that needs longer has probably lost its processor.
	maxPolls = 2000
	// pollsBeforeProcsCheck come before the look at GOMAXPROCS, which takes the scheduler's lock.
	pollsBeforeProcsCheck = 64
)

// Lock waits for the lock. The uncontended path is inlined.
func (m *Mutex) Lock() {
	if !m.state.CompareAndSwap(free, held) {
		m.lockSlow()
	}
}

// TryLock takes the lock if it is free.
func (m *Mutex) TryLock() bool { return m.state.CompareAndSwap(free, held) }

// Unlock releases the lock, and panics if it is free.
func (m *Mutex) Unlock() {
	if !m.state.CompareAndSwap(held, free) {
		m.unlockSlow()
	}
}

func (m *Mutex) lockSlow() {
	if m.spinForLock() {
		return
	}
	m.queue.Lock()
	defer m.queue.Unlock()
	if m.lockOrSleep(heldWake) {
		return
	}
	if m.spinForLock() {
		return
	}
	m.lockOrSleep(heldHandOff)
}

// spinForLock polls the lock, and reports whether it has taken it. It only reads until the lock is free, because a write would
// take the cache line from the holder.
func (m *Mutex) spinForLock() (locked bool) {
	if runtime.NumCPU() == 1 {
		return false // the holder cannot run meanwhile
	}
	for poll := range maxPolls {
		switch m.state.Load() {
		case free:
			if m.TryLock() {
				return true
			}
		case heldWake, heldHandOff:
			return false // somebody has spun in vain for this holder already
		}
		if poll == pollsBeforeProcsCheck && runtime.GOMAXPROCS(0) == 1 {
			return false
		}
		_ = busyWait(uint64(poll))
	}
	return false
}

// busyWait takes about 100 cycles. Each multiplication waits for the last, which leaves most of the core to a sibling
// hyperthread. The PAUSE instruction would too, but takes from 10 to 160 cycles, depending on the processor.
//
//go:noinline
func busyWait(x uint64) uint64 {
	for range 32 {
		x *= x
	}
	return x
}

// lockOrSleep takes the lock if it is free. Otherwise it puts it into a state, awaited or promised, and sleeps until Unlock.
// It reports whether the caller has the lock.
func (m *Mutex) lockOrSleep(state uint32) (locked bool) {
	m.gate.Lock()
	defer m.gate.Unlock()
	for !m.state.CompareAndSwap(held, state) {
		if m.TryLock() {
			return true
		}
	}
	m.gate.Lock()
	return state == heldHandOff
}

func (m *Mutex) unlockSlow() {
	switch m.state.Load() {
	case heldWake:
		m.state.Store(free)
	case heldHandOff:
		m.state.Store(held)
	default:
		panic("spin: unlock of an unlocked mutex")
	}
	m.gate.Unlock()
}
