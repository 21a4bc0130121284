// Package spin provides a spinning mutex, for locks that are held for microseconds by goroutines that are expensive
// to put to sleep.
//
// An event loop is locked to its OS thread, so sleeping and waking takes two thread handoffs, during which all its
// connections wait. sync.Mutex stops spinning after a few microseconds, but a group of decisions or a flush step
// holds a stripe for longer.
package spin

import (
	"runtime"
	"sync"
	"sync/atomic"
)

// Mutex is a lock whose waiters spin for a bounded time before they sleep. The zero value is unlocked.
//
// A running goroutine may overtake a sleeper, because the lock would be idle while the sleeper wakes up. To prevent
// starvation, sleepers queue, and the lock is handed directly to the first sleeper if it has to sleep a second
// time.
type Mutex struct {
	queue sync.Mutex // held by the first sleeper; the others wait for it
	gate  sync.Mutex // used as a semaphore: the first sleeper locks it twice, and blocks until Mutex.Unlock releases it
	state atomic.Uint32
}

// States of a Mutex. Only the first sleeper sets heldWake and heldHandOff, and only Unlock clears them.
const (
	free        uint32 = iota
	held               // locked, with no sleeper to wake
	heldWake           // locked; Unlock wakes the first sleeper
	heldHandOff        // locked; Unlock hands the lock directly to the first sleeper
)

// A waiter polls the lock about every 100 processor cycles. Spinning is bounded by a number of polls rather than by
// time, because the engine has no clock.
const (
	// maxPolls polls take about 100 µs at 2 GHz. A holder that needs longer has probably been descheduled.
	maxPolls = 2000
	// pollsBeforeProcsCheck is the number of polls before a waiter checks runtime.GOMAXPROCS. The check is delayed
	// because it takes the scheduler's lock.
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

// spinForLock polls the lock, and reports whether it was acquired. It uses test-and-test-and-set, because a write
// would steal the cache line from the holder.
func (m *Mutex) spinForLock() (locked bool) {
	if runtime.NumCPU() == 1 {
		return false // on one CPU, the holder cannot run while we spin
	}
	for poll := range maxPolls {
		switch m.state.Load() {
		case free:
			if m.TryLock() {
				return true
			}
		case heldWake, heldHandOff:
			return false // stop spinning, because another waiter has already given up and gone to sleep
		}
		if poll == pollsBeforeProcsCheck && runtime.GOMAXPROCS(0) == 1 {
			return false
		}
		_ = busyWait(uint64(poll))
	}
	return false
}

// busyWait takes about 100 cycles. Each multiplication depends on the previous one, which leaves most of the core to a sibling
// hyperthread. The PAUSE instruction would too, but takes from 10 to 160 cycles, depending on the processor.
//
//go:noinline
func busyWait(x uint64) uint64 {
	for range 32 {
		x *= x
	}
	return x
}

// lockOrSleep acquires the lock if it is free. Otherwise it sets the given state, heldWake or heldHandOff, and
// sleeps until Unlock. It reports whether the caller now holds the lock.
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
