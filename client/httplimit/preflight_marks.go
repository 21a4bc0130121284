package httplimit

import (
	"context"
	"net/netip"
	"sync"
	"time"
)

const (
	// maxMarks bounds the marks and the unchecked preflights together, and so the handlers that a caller with many
	// addresses can run beyond its limit.
	maxMarks = 16
	// allMarkedFor is for how long every address counts as marked after the last mark.
	allMarkedFor = time.Hour
	// maxTurnWait is for how long a preflight waits for the outcome of others.
	maxTurnWait = time.Second
)

// preflightGate decides which preflights may run unchecked: one at a time for each address, until one of them reaches a handler
// and so marks the address.
type preflightGate struct {
	slots chan struct{} // holds a value for each mark and each unchecked preflight

	mu        sync.Mutex
	marked    map[netip.Prefix]bool
	turns     map[netip.Prefix]*turn
	allMarked chan struct{} // is closed by the last mark
	clearAt   time.Time     // after the last mark
}

func newPreflightGate() *preflightGate {
	return &preflightGate{
		slots: make(chan struct{}, maxMarks), allMarked: make(chan struct{}),
		marked: make(map[netip.Prefix]bool), turns: make(map[netip.Prefix]*turn),
	}
}

// turn is an address's right to run an unchecked preflight. It exists while a request has it or waits for it.
type turn struct {
	taken   chan struct{} // holds a value while a request has it; waiters get it in order
	holder  *layerContext
	hasSlot bool // the holder has one of marks.slots, which has not gone to a mark
	users   int
}

// awaitTurn reports whether a preflight may run unchecked. If so, it must call end once its outcome is clear.
func (m *preflightGate) awaitTurn(ctx context.Context, address netip.Prefix, v *layerContext) (end func(), ok bool) {
	t, allMarked, nested := m.joinTurnQueue(address, v)
	if t == nil {
		return func() {}, nested
	}
	deadline := v.preflightWaitDeadline()
	if !acquire(ctx, t.taken, deadline, allMarked) {
		m.leaveTurnQueue(address, t)
		return nil, false
	}
	end = func() {
		m.releaseTurn(t)
		m.leaveTurnQueue(address, t)
	}
	if !m.isMarked(address) && acquire(ctx, m.slots, deadline, allMarked) && m.takeTurn(address, t, v) {
		v.endPreflightWait()
		return end, true
	}
	end()
	return nil, false
}

// joinTurnQueue returns the turn to wait for, or nil if the address is marked or an outer layer has the turn.
func (m *preflightGate) joinTurnQueue(address netip.Prefix, v *layerContext) (t *turn, allMarked <-chan struct{}, nested bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.isMarkedLocked(address) {
		return nil, nil, false
	}
	t = m.turns[address]
	if t == nil {
		t = &turn{taken: make(chan struct{}, 1)}
		m.turns[address] = t
	}
	if v.isWithin(t.holder) {
		return nil, nil, true
	}
	t.users++
	return t, m.allMarked, false
}

// takeTurn notes that a request has the turn and a slot, and reports whether its address is still unmarked.
func (m *preflightGate) takeTurn(address netip.Prefix, t *turn, v *layerContext) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	t.holder, t.hasSlot = v, true
	return !m.isMarkedLocked(address)
}

func (m *preflightGate) releaseTurn(t *turn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if t.hasSlot {
		<-m.slots
	}
	t.holder, t.hasSlot = nil, false
	<-t.taken
}

func (m *preflightGate) leaveTurnQueue(address netip.Prefix, t *turn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	t.users--
	if t.users == 0 {
		delete(m.turns, address)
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

// acquire waits for room in a semaphore. It takes what is free even after the deadline.
func acquire(ctx context.Context, semaphore chan<- struct{}, deadline time.Time, abort <-chan struct{}) bool {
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

// preflightWaitDeadline is the same for all layers of a request.
func (l *requestState) preflightWaitDeadline() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.waitUntil.IsZero() {
		l.waitUntil = time.Now().Add(maxTurnWait)
	}
	return l.waitUntil
}

// endPreflightWait keeps an inner layer that finds another address from waiting for the slot of its own request.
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

// isMarkedLocked also clears the marks when their time is over.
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

// markAddress marks an address, and reports whether that was the last mark. The mark takes the slot of the address's unchecked
// preflight, or a free one. If there is neither, the preflight was checked first, and the mark is left to a later one.
func (m *preflightGate) markAddress(address netip.Prefix) (last bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.isMarkedLocked(address) {
		return false
	}
	if t := m.turns[address]; t != nil && t.hasSlot {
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
