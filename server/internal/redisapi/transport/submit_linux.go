package transport

import "golang.org/x/sys/unix"

// When decisions wait for a commit, a goroutine per connection costs two wakeups and one empty read per request. An
// event loop instead reads all ready connections and submits their batches together, for a group commit. It writes
// the replies when the store has completed the batches.
//
// Each connection still has its own batch, so the store's fair queueing and deadlines apply as they do to
// goroutines. The loop finishes only fully decided batches. It hands any other batch to a goroutine, so that
// failure modes, resending and slow commands need no second implementation here.

const (
	// maxInFlightBytes is the amount of in-flight input above which a loop hands pipelines to goroutines, which
	// apply backpressure (fairness.go).
	maxInFlightBytes = 128 << 10
	maxSpareBatches  = 256 // size limit of a loop's free list of pendingBatch values
)

// pendingBatch holds the buffers of one batch, from reading the input until collecting the replies.
type pendingBatch struct {
	c          *conn // nil if unused, or if the connection has left the loop and now owns the buffers
	in         []byte
	args       [][]byte
	onComplete func()
}

// submissions tracks an event loop's in-flight batches.
type submissions struct {
	parker      *epollParker
	completions *completionQueue
	read        []*pendingBatch // batches that were read but not yet submitted
	spare       []*pendingBatch
	bytes       int // total input of all pending batches
}

func newSubmissions(epoll int) (*submissions, error) {
	p, err := newEpollParker(epoll)
	if err != nil {
		return nil, err
	}
	return &submissions{parker: p, completions: newCompletionQueue()}, nil
}

// canSubmitAsync reports whether an event loop could submit the connection's batches. A connection whose pipelines
// do not fit in a pendingBatch stays on its goroutine.
func (c *conn) canSubmitAsync() bool {
	sess, ok := c.sess.(Submitter)
	return ok && len(c.buf) == bufSmall && sess.CanSubmit()
}

// runWithAsyncCommits is the main loop when sessions wait for commits (Options.FlushWaits).
func (l *eventLoop) runWithAsyncCommits() {
	b := l.batches
	interrupt := b.parker.interrupt
	for !l.ended {
		l.finishBatches()
		if !b.completions.beginWait(interrupt) {
			continue
		}
		events, err := b.parker.wait()
		b.completions.endWait()
		if err != nil {
			l.handleEpollFailure(err)
			return
		}
		woken := l.readBatches(events)
		exclusive := l.submitBatches()
		if woken {
			l.handleWakeup()
		}
		// Read nothing more until the current commit ends, since new requests would have to wait for it anyway.
		// They can then share a group commit with the next requests of the clients just served.
		if exclusive && len(events) < loopEvents {
			b.completions.awaitCommit()
		}
	}
}

// readBatches reads from the connections that epoll has reported, and reports whether the wake eventfd was among
// the events.
func (l *eventLoop) readBatches(events []unix.EpollEvent) (woken bool) {
	for i := range events {
		if fd := int(events[i].Fd); fd == l.wake {
			woken = true
		} else if c := l.conns[fd]; c != nil { // nil if the connection has left the loop since epoll_wait returned
			l.readBatch(c)
		}
	}
	return woken
}

// readBatch reads a client's input into a pendingBatch.
func (l *eventLoop) readBatch(c *conn) {
	if c.pending != nil {
		// The client sent more input, or hung up, while its batch is pending. Hand it off, because level-triggered
		// epoll would keep reporting the event.
		l.handOffToGoroutine(c, nil, nil, false)
		return
	}
	b := l.batches
	s := b.newPendingBatch()
	in, n := l.readInput(c, s.in[:bufSmall])
	overloaded := len(in) > lightBytes && b.bytes > maxInFlightBytes
	switch {
	case n == 0:
		b.recycle(s)
	case len(in) == bufSmall || overloaded:
		l.handOffToGoroutine(c, in, nil, false)
		b.recycle(s)
	default:
		s.c, s.in, c.pending = c, in, s
		b.read, b.bytes = append(b.read, s), b.bytes+len(in)
		l.s.flushing.Add(1)
	}
}

// submitBatches submits the batches that were read. It returns the result of Options.StartCommit, or false if
// nothing was submitted.
func (l *eventLoop) submitBatches() (exclusive bool) {
	b, submitted := l.batches, false
	for _, s := range b.read {
		l.submitBatch(s)
		submitted = submitted || s.c != nil
	}
	clear(b.read)
	b.read = b.read[:0]
	return submitted && l.s.o.StartCommit()
}

// submitBatch submits the commands in s to the store. If that is not possible, it hands the connection to a
// goroutine.
func (l *eventLoop) submitBatch(s *pendingBatch) {
	c := s.c
	defer l.closeOnPanic(c)
	c.args = s.args[:0]
	used, count, next, fault := c.collectCommands(s.in, batchBytes, true)
	s.args, c.args = c.args, nil
	l.saveUnparsedInput(c, s.in[used:])
	c.commands.Add(uint64(count))
	if count == 0 && next == needInput {
		l.detachPendingBatch(c)
		l.batches.recycle(s)
		return
	}
	continued := used < len(s.in) || c.records.mayHaveMore()
	c.collected = collectedBatch{count: count, continued: continued, protocolErr: fault}
	submitted := next == needInput && c.sess.(Submitter).Submit(c.collected.continued, s.onComplete)
	if !submitted {
		l.handOffToGoroutine(c, nil, nil, false)
	}
}

// finishBatches writes the replies for the batches that the store has completed.
func (l *eventLoop) finishBatches() {
	completed := l.batches.completions.takeAll()
	for _, s := range completed {
		if s.c != nil {
			l.finishBatch(s)
		}
		if len(l.out) >= flushThreshold {
			l.flushReplies()
		}
	}
	clear(completed)
	l.flushReplies()
}

func (l *eventLoop) finishBatch(s *pendingBatch) {
	c := s.c
	defer l.closeOnPanic(c)
	if !c.sess.(Submitter).Concluded() {
		l.handOffToGoroutine(c, nil, nil, false)
		return
	}
	// l.out may already hold replies to other connections. They cannot make Flush stop early, because the session
	// checks resp.FlushBytes only between batches.
	out, _, end := c.sess.Flush(l.out, c.collected.continued)
	c.collected = collectedBatch{}
	l.detachPendingBatch(c)
	l.batches.recycle(s)
	if end != nil {
		c.reportSessionEnd(end)
		l.handOffToGoroutine(c, nil, out[len(l.out):], true)
		return
	}
	l.out = out
	l.pendingWrites = append(l.pendingWrites, pendingWrite{c, len(out)})
}

// detachPendingBatch unlinks c from its pending batch, if any, and removes the batch from the in-flight totals.
func (l *eventLoop) detachPendingBatch(c *conn) {
	s := c.pending
	if s == nil {
		return
	}
	s.c, c.pending = nil, nil
	l.batches.bytes -= len(s.in)
	l.s.flushing.Add(-1)
}

func (b *submissions) newPendingBatch() *pendingBatch {
	if last := len(b.spare) - 1; last >= 0 {
		s := b.spare[last]
		b.spare = b.spare[:last]
		return s
	}
	s := &pendingBatch{in: make([]byte, 0, bufSmall)}
	s.onComplete = func() { b.completions.add(s) }
	return s
}

// recycle adds s to the free list. Neither a session nor the store may still be using s.
func (b *submissions) recycle(s *pendingBatch) {
	if len(b.spare) < maxSpareBatches {
		b.spare = append(b.spare, s)
	}
}
