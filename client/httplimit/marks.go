package httplimit

import (
	"container/list"
	"context"
	"net/netip"
	"sync"
	"time"
)

const (
	maxMarks = 10_000
	// maxTurnWait is for how long a preflight waits for the outcome of another from its address.
	maxTurnWait = time.Second
)

// marks decides which preflights may run unchecked: one at a time for each address, until one of them reaches a handler
// and so marks the address. The zero value is ready.
type marks struct {
	mu     sync.Mutex
	marked map[netip.Prefix]*list.Element
	recent list.List // of the marked addresses, the least recently used last
	turns  map[netip.Prefix]*turn
}

// turn is the right to run an unchecked preflight. It exists while a request has it or waits for it.
type turn struct {
	taken  chan struct{} // holds a value while a request has it; waiters get it in order
	holder *visit
	users  int
}

// awaitTurn reports whether a preflight may run unchecked. If so, it must call end once its outcome is clear.
func (m *marks) awaitTurn(ctx context.Context, address netip.Prefix, v *visit) (end func(), ok bool) {
	t, nested := m.join(address, v)
	if t == nil {
		return func() {}, nested
	}
	if !t.take(ctx, v.turnDeadline()) {
		m.leave(address, t)
		return nil, false
	}
	end = func() {
		m.mu.Lock()
		t.holder = nil
		m.mu.Unlock()
		<-t.taken
		m.leave(address, t)
	}
	m.mu.Lock()
	t.holder = v
	marked := m.touch(address)
	m.mu.Unlock()
	if marked {
		end()
		return nil, false
	}
	return end, true
}

// join returns the turn to wait for, or nil if the address is marked or an outer layer of the request has the turn.
func (m *marks) join(address netip.Prefix, v *visit) (t *turn, nested bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.touch(address) {
		return nil, false
	}
	t = m.turns[address]
	if t == nil {
		if m.turns == nil {
			m.turns = make(map[netip.Prefix]*turn)
		}
		t = &turn{taken: make(chan struct{}, 1)}
		m.turns[address] = t
	}
	for ; v != nil; v = v.parent {
		if v == t.holder {
			return nil, true
		}
	}
	t.users++
	return t, false
}

func (m *marks) leave(address netip.Prefix, t *turn) {
	m.mu.Lock()
	defer m.mu.Unlock()
	t.users--
	if t.users == 0 {
		delete(m.turns, address)
	}
}

func (t *turn) take(ctx context.Context, deadline time.Time) bool {
	select {
	case t.taken <- struct{}{}: // even after the deadline
		return true
	default:
	}
	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()
	select {
	case t.taken <- struct{}{}:
		return true
	case <-timer.C:
	case <-ctx.Done():
	}
	return false
}

// turnDeadline is the same for all layers of a request.
func (v *visit) turnDeadline() time.Time {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.waitUntil.IsZero() {
		v.waitUntil = time.Now().Add(maxTurnWait)
	}
	return v.waitUntil
}

// touch reports whether an address is marked, and counts that as a use. The caller holds mu.
func (m *marks) touch(address netip.Prefix) bool {
	e, marked := m.marked[address]
	if marked {
		m.recent.MoveToFront(e)
	}
	return marked
}

func (m *marks) mark(address netip.Prefix) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.touch(address) {
		return
	}
	if m.marked == nil {
		m.marked = make(map[netip.Prefix]*list.Element)
	}
	if len(m.marked) == maxMarks {
		delete(m.marked, m.recent.Remove(m.recent.Back()).(netip.Prefix))
	}
	m.marked[address] = m.recent.PushFront(address)
}
