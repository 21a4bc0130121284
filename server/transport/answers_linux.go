package transport

import (
	"sync"
	"time"
)

// longestCommit bounds awaitCommit, because a request's time for a decision only begins when it is read.
const longestCommit = 10 * time.Millisecond

// answerQueue passes the batches that the store has answered to a loop. Any goroutine may call add; the other methods are
// the loop's.
type answerQueue struct {
	mu    sync.Mutex
	slots []*slot
	wake  func() // ends the loop's present wait; nil: it does not wait

	taken      []*slot // memory for slots
	committed  chan struct{}
	noteCommit func() // sends to committed
	timer      *time.Timer
}

func newAnswerQueue() *answerQueue {
	q := &answerQueue{committed: make(chan struct{}, 1), timer: time.NewTimer(longestCommit)}
	q.noteCommit = func() { q.committed <- struct{}{} }
	return q
}

func (q *answerQueue) add(s *slot) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.slots = append(q.slots, s)
	if q.wake != nil {
		q.wake()
		q.wake = nil
	}
}

// take empties the queue. The result is valid until the next call.
func (q *answerQueue) take() []*slot {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.taken, q.slots = q.slots, q.taken[:0]
	return q.taken
}

// beginWait has the next answer call wake, until endWait. It returns false if there is an answer already.
func (q *answerQueue) beginWait(wake func()) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.slots) > 0 {
		return false
	}
	q.wake = wake
	return true
}

func (q *answerQueue) endWait() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.wake = nil
}

// awaitCommit waits until there is an answer, or for longestCommit.
func (q *answerQueue) awaitCommit() {
	if !q.beginWait(q.noteCommit) {
		return
	}
	q.timer.Reset(longestCommit)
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
