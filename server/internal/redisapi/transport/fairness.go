package transport

import (
	"container/heap"
	"sync"
	"time"
)

// Go's scheduler and epoll serve connections in the order in which they became ready, so a single command could
// wait for seconds behind thousands of deep pipelines. To prevent that, a connection with much input must acquire a
// permit from a fairSemaphore. On a multiprocessor there are fewer permits than processors, which leaves one
// processor for connections with little input. A waiting connection's socket is not read, which applies
// backpressure to the client.
const (
	lightBytes         = 256                   // input of up to this size needs no permit
	permitStallTimeout = 10 * time.Millisecond // after this long without progress, the permit holders are assumed to be blocked
)

// waitingBytes is the budget for commands that wait for a commit, shared by all connections. Further input stays
// unparsed. This backpressure keeps a flood from filling the heap or the link to the leader.
const waitingBytes = 4 << 20

// fairShareBytes returns the size limit for a batch that will wait for a commit: one connection's share of
// waitingBytes.
func (s *Server) fairShareBytes() int {
	return int(min(waitingBytes/(s.flushing.Load()+1)+1, batchBytes))
}

// fairSemaphore is a semaphore with fair queueing: small batches overtake large ones, but cannot starve them. Work
// is measured in bytes of input. Waiters are admitted in the order of this virtual deadline:
//
//	work served so far + 2 × min(own work × number of waiters, total waiting work)
type fairSemaphore struct {
	size int

	mu                  sync.Mutex
	taken               int
	epoch               uint64 // incremented to invalidate all outstanding permits
	waiting             waiterHeap
	backlog             int64 // total work of the waiters
	served              int64 // total work of the waiters admitted so far
	stallCheckScheduled bool  // the timer of scheduleStallCheck is pending
}

type permit struct {
	held  bool
	epoch uint64
}

type waiter struct {
	work, due int64
	admitted  chan permit
}

// acquire waits for a permit, which the caller must release.
func (t *fairSemaphore) acquire(work int) permit {
	t.mu.Lock()
	if t.taken < t.size {
		defer t.mu.Unlock()
		t.taken++
		return permit{true, t.epoch}
	}
	w := &waiter{work: int64(work), admitted: make(chan permit, 1)}
	t.backlog += w.work
	w.due = t.served + 2*min(w.work*int64(len(t.waiting)+1), t.backlog)
	heap.Push(&t.waiting, w)
	if !t.stallCheckScheduled {
		t.scheduleStallCheck()
	}
	t.mu.Unlock()
	return <-w.admitted
}

// release returns a permit. It does nothing if the permit is not held.
func (t *fairSemaphore) release(taken *permit) {
	if !taken.held {
		return
	}
	taken.held = false
	t.mu.Lock()
	defer t.mu.Unlock()
	if taken.epoch == t.epoch {
		t.taken--
		t.admitWaiters()
	}
}

func (t *fairSemaphore) admitWaiters() {
	for ; t.taken < t.size && len(t.waiting) > 0; t.taken++ {
		w := heap.Pop(&t.waiting).(*waiter)
		t.backlog -= w.work
		t.served += w.work
		w.admitted <- permit{true, t.epoch}
	}
}

// scheduleStallCheck invalidates the outstanding permits if no waiter is admitted within permitStallTimeout. This
// keeps a blocking command, such as a failed login or a slow script, from holding up the waiters.
func (t *fairSemaphore) scheduleStallCheck() {
	served := t.served
	t.stallCheckScheduled = true
	time.AfterFunc(permitStallTimeout, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.served == served && len(t.waiting) > 0 {
			t.epoch, t.taken = t.epoch+1, 0
			t.admitWaiters()
		}
		t.stallCheckScheduled = false
		if len(t.waiting) > 0 {
			t.scheduleStallCheck()
		}
	})
}

// isOverloaded reports whether the backlog is so large that connections must not move to event loops, which bypass
// the semaphore.
func (t *fairSemaphore) isOverloaded() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.backlog > overloadBytes/2
}

// overloadBytes is the amount of input that takes about 20 ms to serve.
const overloadBytes = 2 << 20

// waiterHeap is a min-heap ordered by waiter.due.
type waiterHeap []*waiter

func (w waiterHeap) Len() int           { return len(w) }
func (w waiterHeap) Less(i, j int) bool { return w[i].due < w[j].due }
func (w waiterHeap) Swap(i, j int)      { w[i], w[j] = w[j], w[i] }
func (w *waiterHeap) Push(x any)        { *w = append(*w, x.(*waiter)) }

func (w *waiterHeap) Pop() any {
	last := len(*w) - 1
	x := (*w)[last]
	(*w)[last], *w = nil, (*w)[:last]
	return x
}
