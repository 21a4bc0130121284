package transport

import (
	"sync"
	"time"
)

// maxCommitWait bounds awaitCommit, because a request's time for a decision only begins when it is read.
const maxCommitWait = 10 * time.Millisecond

// completionQueue passes the batches that the store has answered to a loop. Any goroutine may call add; the other methods are
// the loop's.
type completionQueue struct {
	mu      sync.Mutex
	batches []*pendingBatch
	wake    func() // ends the loop's present wait; nil: it does not wait

	taken      []*pendingBatch // memory for slots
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

// beginWait has the next answer call wake, until endWait. It returns false if there is an answer already.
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

// awaitCommit waits until there is an answer, or for maxCommitWait.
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
