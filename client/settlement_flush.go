package client

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// Flush waits until the final costs, cancellations and refunds that were queued before the call have reached the
// server, or have been reported as unsettled. It retries them at once. If ctx or Options.FlushTimeout ends first, it
// returns ErrUnavailable, and they stay queued.
func (c *Client) Flush(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, c.flushTimeout)
	defer cancel()
	q := &c.queue
	last := q.endBackoff()
	for {
		progress := q.progressUpTo(last)
		if progress == nil {
			return nil
		}
		select {
		case <-progress:
		case <-ctx.Done():
			return fmt.Errorf("%w: final costs or refunds are still queued: %w", ErrUnavailable, ctx.Err())
		}
	}
}

// endBackoff makes the sender goroutine skip its current or next pause. It returns the order of the newest settlement.
func (q *settlementQueue) endBackoff() (last uint64) {
	select {
	case q.retryNow <- struct{}{}:
	default:
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.added
}

// progressUpTo returns a channel that is closed after the next batch, or nil if no settlement up to the order last is
// queued.
func (q *settlementQueue) progressUpTo(last uint64) <-chan struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !slices.ContainsFunc(q.settlements, func(s *queuedSettlement) bool { return s.order <= last }) {
		return nil
	}
	if q.progress == nil {
		q.progress = make(chan struct{})
	}
	return q.progress
}

// announceProgress wakes the callers of Flush.
func (q *settlementQueue) announceProgress() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.progress != nil {
		close(q.progress)
		q.progress = nil
	}
}

// flushAndClose waits until the queue is empty or the deadline has passed, and then closes the queue to new settlements.
// When the client stops, the sender goroutine drops the remaining settlements and closes the returned channel. The
// channel is nil if no sender is running.
func (q *settlementQueue) flushAndClose(deadline time.Time) (stopped <-chan struct{}) {
	ctx, cancel := context.WithDeadline(context.Background(), deadline)
	defer cancel()
	for {
		q.mu.Lock()
		idle := q.idle
		closed := idle == nil || ctx.Err() != nil
		q.closed = closed
		q.mu.Unlock()
		if closed {
			return idle
		}
		select {
		case <-idle:
		case <-ctx.Done():
		}
	}
}
