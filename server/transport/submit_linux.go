package transport

import "golang.org/x/sys/unix"

// Where decisions wait for a commit, a goroutine for each connection is woken twice for each request, and reads its socket
// once in vain. A loop instead reads all ready connections and submits their batches in one go, so that they share a commit.
// It writes the replies when the store has answered.
//
// Each connection still has a batch of its own, so the store's fair order and deadlines apply as they do to goroutines.
// The loop finishes only batches that were decided in whole. It hands any other to a goroutine, in whatever state it is:
// failure modes, resending and slow commands have no second implementation here.

const (
	// maxInFlightBytes is how much input a loop has under way before it leaves pipelines to goroutines, which take turns.
	maxInFlightBytes = 128 << 10
	maxSpareBatches  = 256 // that a loop keeps
)

// pendingBatch has the memory of one batch, from reading it until its replies are collected.
type pendingBatch struct {
	c          *conn // nil: none, or it has left the loop and taken the memory along
	in         []byte
	args       [][]byte
	onComplete func()
}

// submissions are the batches that a loop has under way.
type submissions struct {
	parker      *epollParker
	completions *completionQueue
	read        []*pendingBatch // and not yet submitted
	spare       []*pendingBatch
	bytes       int // of input in all slots
}

func newSubmissions(epoll int) (*submissions, error) {
	p, err := newEpollParker(epoll)
	if err != nil {
		return nil, err
	}
	return &submissions{parker: p, completions: newCompletionQueue()}, nil
}

// canSubmitAsync reports whether a loop could serve the connection. One whose pipelines do not fit a slot stays with its goroutine.
func (c *conn) canSubmitAsync() bool {
	sess, ok := c.sess.(Submitter)
	return ok && len(c.buf) == bufSmall && c.w-c.r < bufSmall && sess.CanSubmit()
}

// runWithAsyncCommits is run for sessions that wait for commits.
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
		// Requests that arrive now would wait for this commit anyway. Unread, they share the next one with those of
		// the clients that this one answers.
		if exclusive && len(events) < loopEvents {
			b.completions.awaitCommit()
		}
	}
}

// readBatches reads the connections that epoll has reported, and returns whether something was posted.
func (l *eventLoop) readBatches(events []unix.EpollEvent) (woken bool) {
	for i := range events {
		if fd := int(events[i].Fd); fd == l.wake {
			woken = true
		} else if c := l.conns[fd]; c != nil { // nil: it has left since
			l.readBatch(c)
		}
	}
	return woken
}

// readBatch reads what a client has sent into a slot.
func (l *eventLoop) readBatch(c *conn) {
	if c.pending != nil {
		// It sends before it has its replies, or has hung up. epoll would report that again and again.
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

// submitBatches submits all that was read, and returns what Options.StartCommit does.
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

// submitBatch passes the commands in a slot to the store, or else the connection to a goroutine.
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
	c.collected = collectedBatch{count: count, continued: used < len(s.in), fault: fault}
	submitted := next == needInput && c.sess.(Submitter).Submit(c.collected.continued, s.onComplete)
	if !submitted {
		l.handOffToGoroutine(c, nil, nil, false)
	}
}

// finishBatches writes the replies to the batches that the store has answered.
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
	// The session stops at resp.FlushBytes only between batches, so the replies to other connections do no harm.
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

// detachPendingBatch ends the loop's part in the batch of a connection, if there is one.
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

// recycle keeps a slot that neither a session nor the store uses any more.
func (b *submissions) recycle(s *pendingBatch) {
	if len(b.spare) < maxSpareBatches {
		b.spare = append(b.spare, s)
	}
}
