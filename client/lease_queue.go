package client

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// slotPollInterval is the longest pause between two peeks for a free slot. Jitter shortens each pause by up to half.
// It is below streakPause, so that a peek falls into the pause of another process.
const slotPollInterval = 100 * time.Millisecond

// slotName identifies the slots that callers of Lease wait for. The policy includes the tier, because a slot can be
// free under one tier and not under another.
type slotName struct{ policy, key string }

// slotQueue holds the callers of Lease that wait for the same slots. Only the waiter that has the turn polls, so the
// load on the server does not grow with the number of waiters.
type slotQueue struct {
	turn     chan struct{} // a lock that waiters can give up on; a waiter sends to take the turn
	released chan struct{} // ends the pause before the next peek
	waiters  atomic.Int64  // changed only under slotQueues.mu
	lastErr  atomic.Pointer[error]

	// The turn guards these fields. They outlive a waiter, so that a row of short waits cannot keep postponing the peek.
	nextPeek time.Time
	free     int64 // the slots of the last peek for which no waiter has sent a check yet
}

// slotQueues has a slotQueue for each slotName with a waiter.
type slotQueues struct {
	mu     sync.Mutex
	byName map[slotName]*slotQueue
}

// joinIfPresent adds a waiter to an existing queue, or returns nil.
func (s *slotQueues) joinIfPresent(name slotName) *slotQueue {
	s.mu.Lock()
	defer s.mu.Unlock()
	queue := s.byName[name]
	if queue != nil {
		queue.waiters.Add(1)
	}
	return queue
}

// join adds a waiter whose check has failed with err, and creates the queue if necessary.
func (s *slotQueues) join(name slotName, err error) *slotQueue {
	s.mu.Lock()
	defer s.mu.Unlock()
	queue := s.byName[name]
	if queue == nil {
		queue = &slotQueue{turn: make(chan struct{}, 1), released: make(chan struct{}, 1)}
		queue.schedulePeek()
		if s.byName == nil {
			s.byName = make(map[slotName]*slotQueue)
		}
		s.byName[name] = queue
	}
	queue.waiters.Add(1)
	queue.lastErr.Store(&err)
	return queue
}

func (s *slotQueues) leave(name slotName, queue *slotQueue) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if queue.waiters.Add(-1) == 0 {
		delete(s.byName, name)
	}
}

// noteRelease makes the queue peek at once, because the slots of short jobs would otherwise be idle most of the time.
func (s *slotQueues) noteRelease(name slotName) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if queue := s.byName[name]; queue != nil {
		select {
		case queue.released <- struct{}{}:
		default:
		}
	}
}

func (q *slotQueue) schedulePeek() { q.nextPeek = time.Now().Add(withJitter(slotPollInterval)) }

// waitInQueue peeks and checks in the caller's turn, until a check is allowed or the wait ends. The end of the wait
// does not interrupt a command in flight.
func (r *slotRequest) waitInQueue(ctx context.Context, queue *slotQueue) (*slotCheck, error) {
	waiter := slotWaiter{slotRequest: r, queue: queue, timeout: time.NewTimer(time.Until(r.deadline))}
	defer waiter.timeout.Stop()
	defer waiter.passTurn()
	for {
		if err := waiter.awaitFreeSlot(ctx); err != nil {
			return nil, err
		}
		// The checks for several free slots run concurrently. The waiter for the last slot keeps the turn, and so
		// stays first if another process takes that slot.
		queue.free--
		if queue.free > 0 {
			waiter.passTurn()
		}
		grant, err := r.checkOnce(ctx)
		if ctx.Err() != nil || !r.client.mayEndByWaiting(err) {
			return grant, err
		}
		queue.lastErr.Store(&err)
	}
}

// slotWaiter is a slotRequest in a slotQueue.
type slotWaiter struct {
	*slotRequest
	queue   *slotQueue
	timeout *time.Timer // fires at the deadline
	hasTurn bool
}

func (w *slotWaiter) passTurn() {
	if w.hasTurn {
		w.hasTurn = false
		<-w.queue.turn
	}
}

// awaitFreeSlot returns nil once the waiter has the turn and a peek has found a slot for the waiter.
func (w *slotWaiter) awaitFreeSlot(ctx context.Context) error {
	queue := w.queue
	for {
		if !time.Now().Before(w.deadline) {
			return *queue.lastErr.Load()
		}
		if w.hasTurn && queue.free > 0 {
			return nil
		}
		// A nil channel is never ready, so the waiter awaits either the turn or the next peek.
		turn := queue.turn
		var peekDue <-chan time.Time
		var released <-chan struct{}
		if w.hasTurn {
			turn = nil
			peekDue = time.After(max(time.Until(queue.nextPeek), w.client.streaks.pauseLeft(w.name)))
			released = queue.released
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-w.client.closing:
			return errClosed
		case <-w.timeout.C:
			return *queue.lastErr.Load()
		case turn <- struct{}{}:
			w.hasTurn = true
			continue
		case <-released:
			queue.nextPeek = time.Time{}
			continue
		case <-peekDue:
		}
		if err := w.pollServer(ctx); err != nil {
			return err
		}
	}
}

// pollServer sends one peek and stores the outcome in the queue. It returns an error that ends the wait. The next
// waiter then peeks without a pause, so that such an error soon reaches the whole queue.
func (w *slotWaiter) pollServer(ctx context.Context) error {
	free, err := w.peekFreeSlots(ctx)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err == nil:
		err = slotDenial{reason: "quota"} // for the waiters that get none of the free slots
	case !w.client.mayEndByWaiting(err):
		return err
	}
	if w.client.streaks.pauseLeft(w.name) > 0 { // a release has begun the pause since the peek was due
		free = 0
	}
	w.queue.free = min(free, w.queue.waiters.Load())
	w.queue.lastErr.Store(&err)
	w.queue.schedulePeek()
	return nil
}
