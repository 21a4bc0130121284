package conn

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/stint-dev/stint/client/internal/reply"
)

const (
	// PipelineSize is the maximum number of commands in one pipeline. If a sidecar before 0.6 can decide nothing of its
	// first read, which holds about 40 commands, it does not run the rest of the pipeline.
	PipelineSize = 32

	// EagerTrips is how many calls at a time make round trips of their own.
	EagerTrips = 2

	// maxTrips bounds the round trips of a batcher.
	maxTrips = 16

	// The bounds of batcher.window.
	minWindow = 2 * PipelineSize
	maxWindow = maxTrips * PipelineSize

	// MaxDelayStep bounds the delay that each round trip under way adds to a batch that is not full: see batchDelay.
	MaxDelayStep = 10 * time.Millisecond
)

// batcher lets concurrent calls share round trips. While few are under way, a call makes its own, on its own goroutine.
type batcher struct {
	link *Link

	mu        sync.Mutex
	trips     int // under way
	soloTrips int // those of them that a call makes alone
	inFlight  int // commands in batches
	window    int // no batch starts with so many in flight
	lastStart time.Time
	waiting   []*batchedCall // oldest first
	timer     *time.Timer    // starts the next trip after the batch delay
	closed    bool
	senders   sync.WaitGroup
}

// batchedCall is a command that waits for a shared round trip.
type batchedCall struct {
	cmd      *redis.Cmd
	queuedAt time.Time
	deadline time.Time
	claimed  bool // by a trip, or by a caller who has given up; under batcher.mu

	done   chan struct{} // closed when result is set
	result Attempt
}

func (call *batchedCall) finish(result Attempt) {
	call.result = result
	close(call.done)
}

// send returns by the deadline of ctx, which must have one.
func (b *batcher) send(ctx context.Context, cmd *redis.Cmd) Attempt {
	now := time.Now()
	b.mu.Lock()
	if b.trips == 0 { // any overload is over
		b.window = maxWindow
	}
	// An overloaded server gives connections equal shares. So beside many batches, one call at a time goes alone, and
	// its quick reply shows that there is no outage.
	probes := b.soloTrips == 0 && b.inFlight >= minWindow
	if b.closed || b.canSendImmediately() || probes {
		b.soloTrips++
		b.trips++
		b.lastStart = now
		b.mu.Unlock()
		defer b.endSoloRoundTrip()
		return b.link.sendAlone(ctx, cmd)
	}
	deadline, _ := ctx.Deadline()
	call := &batchedCall{cmd: cmd, queuedAt: now, deadline: deadline, done: make(chan struct{})}
	b.waiting = append(b.waiting, call)
	b.startDueBatches(now)
	b.mu.Unlock()
	return b.awaitResult(ctx, call)
}

func (b *batcher) awaitResult(ctx context.Context, call *batchedCall) Attempt {
	select {
	case <-call.done:
		return call.result
	case <-ctx.Done():
	}
	if b.cancelIfUnsent(call) {
		return Attempt{Err: ErrNotSent}
	}
	// A cancelled caller still needs the reply to what was sent: it may hold a lease.
	if left := time.Until(call.deadline); left > 0 {
		select {
		case <-call.done:
		case <-time.After(left):
		}
	}
	select {
	case <-call.done:
		return call.result
	default:
		return Attempt{Err: context.DeadlineExceeded}
	}
}

// cancelIfUnsent keeps a call from being sent, and reports false if it is too late for that.
func (b *batcher) cancelIfUnsent(call *batchedCall) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	wasWaiting := !call.claimed
	call.claimed = true
	return wasWaiting
}

func (b *batcher) endSoloRoundTrip() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.soloTrips--
	b.endRoundTrip()
}

// runBatch makes a round trip that has started with load commands in flight, its own included.
func (b *batcher) runBatch(calls []*batchedCall, load int) {
	began := time.Now()
	b.link.sendBatch(calls)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.inFlight -= len(calls)
	b.adjustWindow(load, time.Since(began))
	b.endRoundTrip()
}

// adjustWindow keeps no more commands in flight than the server decides for this process in a third of the timeout. With a
// small share of an overloaded server, every batch would otherwise be charged, and then be late. A server that is
// only slow causes no backlog, and keeps its window.
func (b *batcher) adjustWindow(load int, took time.Duration) {
	target := b.link.timeout / 3
	fits := int(min(maxWindow, float64(load)*float64(target)/float64(max(took, 1))))
	backlog := len(b.waiting) > PipelineSize
	switch {
	case took <= target:
		b.window = max(b.window, fits)
	case backlog:
		b.window = max(minWindow, min(b.window, fits))
	}
}

// endRoundTrip needs mu.
func (b *batcher) endRoundTrip() {
	b.trips--
	if len(b.waiting) > 0 {
		b.startDueBatches(time.Now())
	}
}

// startDueBatches sends the batches that are due. mu is held.
func (b *batcher) startDueBatches(now time.Time) {
	for len(b.waiting) > 0 && b.trips < maxTrips && b.inFlight < b.window {
		delay := b.batchDelay() - now.Sub(b.lastStart)
		due := b.canSendImmediately() || len(b.waiting) >= PipelineSize || delay <= 0
		if !due {
			b.setTimer(delay)
			return
		}
		calls := b.takeBatch(now)
		if len(calls) == 0 {
			return
		}
		b.trips++
		b.lastStart = now
		b.inFlight += len(calls)
		load := b.inFlight
		b.senders.Go(func() { b.runBatch(calls, load) })
	}
}

// canSendImmediately reports whether a trip starts without waiting for more calls. Beside a batch it does not, because a cluster
// commits one batch at a time, and a small one costs nearly as much as a full one.
func (b *batcher) canSendImmediately() bool { return b.trips < EagerTrips && b.inFlight == 0 }

// batchDelay is for how long slow round trips hold back a batch that is not full. If it waited for their end, a distant
// server would cost a call two round trips, and two dead connections would stop all calls. It grows with each trip, so
// that small batches do not use up maxTrips.
func (b *batcher) batchDelay() time.Duration {
	step := min(MaxDelayStep, b.link.timeout/100)
	return step * time.Duration(max(1, b.trips-1))
}

func (b *batcher) setTimer(delay time.Duration) {
	if b.timer == nil {
		b.timer = time.AfterFunc(delay, b.onBatchDelayExpired)
		return
	}
	b.timer.Reset(delay)
}

func (b *batcher) onBatchDelayExpired() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.startDueBatches(time.Now())
}

// takeBatch removes the next batch from the queue, and sheds the calls that have waited for half of the timeout. In an
// overload, each call would otherwise be sent just before its deadline, and be charged without getting its reply.
func (b *batcher) takeBatch(now time.Time) []*batchedCall {
	maxWait := b.link.timeout / 2
	if b.window == minWindow { // the round trips can get no shorter, so they need more of the time
		maxWait /= 4
	}
	calls := make([]*batchedCall, 0, min(len(b.waiting), PipelineSize))
	for len(b.waiting) > 0 && len(calls) < PipelineSize {
		call := b.waiting[0]
		b.waiting[0] = nil
		b.waiting = b.waiting[1:]
		if call.claimed {
			continue
		}
		call.claimed = true
		if now.Sub(call.queuedAt) > maxWait {
			call.finish(Attempt{Err: ErrNotSent})
			continue
		}
		calls = append(calls, call)
	}
	return calls
}

// close fails the waiting calls, and waits for the trips. Their connections must be closed already.
func (b *batcher) close() {
	b.mu.Lock()
	b.closed = true
	if b.timer != nil {
		b.timer.Stop()
	}
	for _, call := range b.waiting {
		call.finish(Attempt{Err: redis.ErrClosed})
	}
	b.waiting = nil
	b.mu.Unlock()
	b.senders.Wait()
}

// sendBatch finishes calls with one round trip, which ends when the last of their callers gives up.
func (l *Link) sendBatch(calls []*batchedCall) {
	last := slices.MaxFunc(calls, func(a, b *batchedCall) int { return a.deadline.Compare(b.deadline) })
	ctx, cancel := context.WithDeadline(context.Background(), last.deadline)
	defer cancel()
	pipe := l.redis.Pipeline()
	for _, call := range calls {
		_ = pipe.Process(ctx, noRetryCmd{call.cmd}) // it only queues
	}
	_, failure := pipe.Exec(ctx)
	var down, broken bool
	for _, call := range calls {
		value, err := call.cmd.Result()
		// go-redis gives the connection's error to the commands that had their replies, too. A cut reply is a nil slice.
		if fields, _ := value.([]any); fields != nil {
			err = nil
		}
		a := AttemptOf(value, err)
		a.Shared = len(calls) > 1
		l.recordAttempt(&a)
		switch {
		case reply.KindOf(a.Err) == reply.ClusterDown:
			a.skipped = down
			down = true
		case a.Err != nil && !reply.IsError(a.Err):
			a.SharesFailure = broken
			broken = true
		}
		call.finish(a)
	}
	l.reconnectAfterTimeout(failure)
}
