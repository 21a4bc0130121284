package httplimit

import (
	"context"
	"net/netip"
	"sync"
	"time"
)

const (
	// maxMarks bounds the sum of marked addresses and running unchecked preflights (see preflightGate). It thus
	// bounds how often a caller with many addresses can run a handler beyond its limit.
	maxMarks = 16
	// allMarkedFor is how long all preflights are checked in advance once maxMarks addresses are marked.
	allMarkedFor = time.Hour
	// maxPermitWait is how long a preflight waits for other unchecked preflights, before it is checked in advance
	// instead.
	maxPermitWait = time.Second
)

// preflightGate decides which CORS preflights may run without being checked first. Each address may run one such
// preflight at a time. Once a preflight reaches a handler, its address is marked, and later preflights from that
// address are checked in advance.
type preflightGate struct {
	slots chan struct{} // semaphore with a slot taken for each marked address and each unchecked preflight

	mu        sync.Mutex
	marked    map[netip.Prefix]bool
	locks     map[netip.Prefix]*addressLock
	allMarked chan struct{} // closed when maxMarks addresses are marked
	clearAt   time.Time     // when to unmark all addresses; set when maxMarks is reached
}

func newPreflightGate() *preflightGate {
	return &preflightGate{
		slots: make(chan struct{}, maxMarks), allMarked: make(chan struct{}),
		marked: make(map[netip.Prefix]bool), locks: make(map[netip.Prefix]*addressLock),
	}
}

// addressLock is a per-address lock that a request holds while it runs as an unchecked preflight. It exists only while a
// request holds it or waits for it.
type addressLock struct {
	taken   chan struct{} // full while a request holds the lock; waiters are served in order
	holder  *layerContext
	hasSlot bool // the holder has a slot in preflightGate.slots to release on unlock
	users   int
}

// awaitPermitToRunUnchecked waits up to maxPermitWait for permission to pass on a CORS preflight without a rate limit
// check. If ok is true, the caller must call end once it knows whether the preflight reached a handler.
func (m *preflightGate) awaitPermitToRunUnchecked(ctx context.Context, address netip.Prefix, v *layerContext) (end func(), ok bool) {
	t, allMarked, nested := m.refAddressLock(address, v)
	if t == nil {
		return func() {}, nested
	}
	deadline := v.preflightWaitDeadline()
	if !acquireSemaphore(ctx, t.taken, deadline, allMarked) {
		m.unrefAddressLock(address, t)
		return nil, false
	}
	end = func() {
		m.unlockAddress(t)
		m.unrefAddressLock(address, t)
	}
	if !m.isMarked(address) && acquireSemaphore(ctx, m.slots, deadline, allMarked) && m.setLockHolder(address, t, v) {
		v.endPreflightWait()
		return end, true
	}
	end()
	return nil, false
}

// refAddressLock returns the address's lock, without acquiring it, and increments its reference count. It returns
// nil if the address is marked, or if an enclosing layer already holds the lock. In the second case, nested is
// true.
func (m *preflightGate) refAddressLock(address netip.Prefix, v *layerContext) (t *addressLock, allMarked <-chan struct{}, nested bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.isMarkedLocked(address) {
		return nil, nil, false
	}
	t = m.locks[address]
	if t == nil {
		t = &addressLock{taken: make(chan struct{}, 1)}
		m.locks[address] = t
	}
	if v.isWithin(t.holder) {
		return nil, nil, true
	}
	t.users++
	return t, m.allMarked, false
}

// setLockHolder records that v holds the address's lock and a semaphore slot, and reports whether the address is still
// unmarked.
func (m *preflightGate) setLockHolder(address netip.Prefix, t *addressLock, v *layerContext) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	t.holder, t.hasSlot = v, true
	return !m.isMarkedLocked(address)
}

func (m *preflightGate) unlockAddress(t *addressLock) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if t.hasSlot {
		<-m.slots
	}
	t.holder, t.hasSlot = nil, false
	<-t.taken
}

func (m *preflightGate) unrefAddressLock(address netip.Prefix, t *addressLock) {
	m.mu.Lock()
	defer m.mu.Unlock()
	t.users--
	if t.users == 0 {
		delete(m.locks, address)
	}
}

func tryAcquire(semaphore chan<- struct{}) bool {
	select {
	case semaphore <- struct{}{}:
		return true
	default:
		return false
	}
}

// acquireSemaphore waits for a slot in a semaphore, and reports whether it got one. A free slot is taken even after the
// deadline.
func acquireSemaphore(ctx context.Context, semaphore chan<- struct{}, deadline time.Time, abort <-chan struct{}) bool {
	if tryAcquire(semaphore) {
		return true
	}
	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()
	select {
	case semaphore <- struct{}{}:
		return true
	case <-timer.C:
	case <-abort:
	case <-ctx.Done():
	}
	return false
}

// preflightWaitDeadline returns the deadline for awaitPermitToRunUnchecked, which is the same for all layers of a request.
func (l *requestState) preflightWaitDeadline() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.waitUntil.IsZero() {
		l.waitUntil = time.Now().Add(maxPermitWait)
	}
	return l.waitUntil
}

// endPreflightWait makes the request's deadline for awaitPermitToRunUnchecked expire now. Otherwise an inner layer that resolves a
// different client address could wait for the slot that its own request holds.
func (l *requestState) endPreflightWait() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.waitUntil = time.Now()
}

func (m *preflightGate) isMarked(address netip.Prefix) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.isMarkedLocked(address)
}

// isMarkedLocked reports whether preflights from an address must be checked in advance. It first unmarks all
// addresses if allMarkedFor has passed. The caller holds mu.
func (m *preflightGate) isMarkedLocked(address netip.Prefix) bool {
	if len(m.marked) == maxMarks && !time.Now().Before(m.clearAt) {
		clear(m.marked)
		m.allMarked = make(chan struct{})
		for range maxMarks {
			<-m.slots
		}
	}
	return len(m.marked) == maxMarks || m.marked[address]
}

// markAddress records that a preflight from the address has reached a handler. It reports whether this call brought
// the number of marks to maxMarks.
//
// Each mark occupies a slot in m.slots. It takes over the slot of the address's unchecked preflight, or else a free
// slot. If neither exists, the address stays unmarked for now. That is safe, because a preflight without a slot was
// checked in advance.
func (m *preflightGate) markAddress(address netip.Prefix) (last bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.isMarkedLocked(address) {
		return false
	}
	if t := m.locks[address]; t != nil && t.hasSlot {
		t.hasSlot = false
	} else if !tryAcquire(m.slots) {
		return false
	}
	m.marked[address] = true
	if len(m.marked) < maxMarks {
		return false
	}
	m.clearAt = time.Now().Add(allMarkedFor)
	close(m.allMarked)
	return true
}
