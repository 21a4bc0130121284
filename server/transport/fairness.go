package transport

import (
	"container/heap"
	"sync"
	"time"
)

// Go's scheduler and epoll serve connections in the order in which they became ready. Behind thousands of deep
// pipelines, a single command would wait for seconds. So a connection with much input waits for a turn. There are fewer
// turns than processors, which leaves one for those with little. Meanwhile its socket is not read, and the client is
// slowed down.
const (
	lightBytes         = 256                   // input that needs no turn
	permitStallTimeout = 10 * time.Millisecond // after this time without progress, those that have a turn are taken to be blocked
)

// Connections that wait for a commit share waitingBytes of commands. The rest of their input is not parsed yet, so a flood
// fills neither the heap nor the link to the leader.
const waitingBytes = 4 << 20

// fairShareBytes returns how many bytes of commands are enough for a batch that will wait.
func (s *Server) fairShareBytes() int {
	return int(min(waitingBytes/(s.flushing.Load()+1)+1, batchBytes))
}

// fairSemaphore is a semaphore with fair queueing. Work is counted in bytes of input. A waiter is due when each of the others
// could have had twice its work, or at the latest when all that waits could have been done twice.
type fairSemaphore struct {
	size int

	mu                  sync.Mutex
	taken               int
	epoch               uint64 // rises when the turns that are taken no longer count
	waiting             waiterHeap
	backlog             int64 // work of waiting
	served              int64 // work that was admitted from there
	stallCheckScheduled bool  // a timer will call watch
}

type permit struct {
	held  bool
	epoch uint64
}

type waiter struct {
	work, due int64
	admitted  chan permit
}

// acquire waits for a turn, which the caller must give back.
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

// release ends a turn, if it is held.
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

// scheduleStallCheck keeps a command that blocks, such as a failed login or a slow script, from holding up the waiters.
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

// isOverloaded reports whether so much waits that an event loop, which gives no turns, must not take a deep pipeline.
func (t *fairSemaphore) isOverloaded() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.backlog > overloadBytes/2
}

// overloadBytes is the input that takes some 20 ms to serve.
const overloadBytes = 2 << 20

// waiterHeap is a heap with the first that is due on top.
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
