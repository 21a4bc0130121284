package transport

import (
	"sync"
	"time"
)

// maxCommitWait is the longest that awaitCommit blocks. It must be short, because the loop reads no requests
// meanwhile, and a request's timeout starts only once the request is read.
const maxCommitWait = 10 * time.Millisecond

// completionQueue passes completed batches from the store to an event loop. Any goroutine may call add. Only the
// loop calls the other methods.
type completionQueue struct {
	mu      sync.Mutex
	batches []*pendingBatch
	wake    func() // interrupts the loop's current wait; nil if the loop is not waiting

	taken      []*pendingBatch // last result of takeAll, reused as the next buffer for batches
	committed  chan struct{}
	noteCommit func() // sends to committed
	timer      *time.Timer
}

func newCompletionQueue() *completionQueue {
	q := &completionQueue{committed: make(chan struct{}, 1), timer: time.NewTimer(maxCommitWait)}
	q.noteCommit = func() { q.committed <- struct{}{} }
	return q
}

func (q *completionQueue) add(s *pendingBatch) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.batches = append(q.batches, s)
	if q.wake != nil {
		q.wake()
		q.wake = nil
	}
}

// takeAll empties the queue. The result is valid until the next call.
func (q *completionQueue) takeAll() []*pendingBatch {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.taken, q.batches = q.batches, q.taken[:0]
	return q.taken
}

// beginWait arranges for the next add to call wake, unless endWait is called first. It returns false if the queue
// is not empty.
func (q *completionQueue) beginWait(wake func()) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.batches) > 0 {
		return false
	}
	q.wake = wake
	return true
}

func (q *completionQueue) endWait() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.wake = nil
}

// awaitCommit blocks until a batch completes, for at most maxCommitWait.
func (q *completionQueue) awaitCommit() {
	if !q.beginWait(q.noteCommit) {
		return
	}
	q.timer.Reset(maxCommitWait)
	select {
	case <-q.committed:
		q.timer.Stop()
	case <-q.timer.C:
		q.endWait()
		if len(q.committed) > 0 {
			<-q.committed
		}
	}
}
