package client

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	// tripSize is the most commands in one pipeline.
	tripSize = 128

	// tripTimeout bounds a pipeline. No caller waits for it, so it outlasts the 3.5 s for which a node with the default
	// settings resends to a silent shard. Only then does the node reply for the keys of the other shards.
	tripTimeout = 4 * time.Second

	// maxTripPause bounds the backoff between pipelines that achieve nothing.
	maxTripPause = 500 * time.Millisecond
)

var errClosed = fmt.Errorf("%w: %w", ErrUnavailable, redis.ErrClosed)

// queue has the entries that wait for the end of an outage. One goroutine sends them in rounds, so that those of a lost
// shard cannot hold up the others for good. It runs only while there are any.
type queue struct {
	client *Client
	size   int

	mu       sync.Mutex
	unbilled list.List     // of *queued that a failure mode allowed without a charge, oldest first
	billed   list.List     // all others
	idle     chan struct{} // closed when the goroutine ends; nil if there is none
	closed   bool
}

// queued is an entry in the queue.
type queued struct {
	entry
	in      *list.List // nil once it has left
	element *list.Element
	sending bool // the goroutine owns entry
}

func (q *queue) countEntries() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.billed.Len() + q.unbilled.Len()
}

func (q *queue) isClosed() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.closed
}

// add queues a copy of e. It reports false after Close.
func (q *queue) add(e *entry) bool {
	item := &queued{entry: *e, in: &q.billed}
	if e.state == uncharged {
		item.in = &q.unbilled
	}
	victim, open := q.insert(item)
	if victim != nil {
		q.client.reporter.report(&victim.entry)
	}
	return open
}

// insert returns the entry that it has given up, if any.
func (q *queue) insert(item *queued) (victim *queued, open bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		item.reason = UnsettledClosed
		return item, false
	}
	item.element = item.in.PushBack(item)
	if q.idle == nil {
		q.idle = make(chan struct{})
		go q.sendRounds()
	}
	if q.billed.Len()+q.unbilled.Len() > q.size {
		victim = q.chooseVictim()
		victim.reason = UnsettledQueueFull
		victim.remove()
	}
	return victim, true
}

// chooseVictim prefers what a failure mode allowed: an outage makes any number of those, and they must not displace the
// corrections of estimates that are on the bill. Of either kind it takes the oldest, which has had the most attempts. The
// entry that was just added is not being sent, so there is always one.
func (q *queue) chooseVictim() *queued {
	for _, entries := range []*list.List{&q.unbilled, &q.billed} {
		for at := entries.Front(); at != nil; at = at.Next() {
			if item := at.Value.(*queued); !item.sending {
				return item
			}
		}
	}
	return nil
}

func (item *queued) remove() {
	item.in.Remove(item.element)
	item.in = nil
}

// sendRounds runs until the queue is empty. Once the client has stopped, finishTrip empties it.
func (q *queue) sendRounds() {
	c := q.client
	node, backoff := c.at.Load(), minBackoff
	for round := q.beginRound(); round != nil; round = q.beginRound() {
		for items := range slices.Chunk(round, tripSize) {
			items = q.beginTrip(items)
			advanced := q.sendTrip(node, items)
			q.finishTrip(items)
			if advanced < len(items) {
				node++ // another may reach the leader or the shard
			}
			if advanced > 0 || len(items) == 0 {
				backoff = minBackoff
				continue
			}
			select {
			case <-time.After(withJitter(backoff)):
			case <-c.running.Done():
			}
			backoff = min(2*backoff, maxTripPause)
		}
	}
}

// beginRound returns all entries. If there are none, the goroutine must end.
func (q *queue) beginRound() (round []*queued) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, entries := range []*list.List{&q.billed, &q.unbilled} {
		for at := entries.Front(); at != nil; at = at.Next() {
			round = append(round, at.Value.(*queued))
		}
	}
	if round == nil {
		close(q.idle)
		q.idle = nil
	}
	return round
}

// beginTrip takes those of the items that are still in the queue.
func (q *queue) beginTrip(items []*queued) []*queued {
	q.mu.Lock()
	defer q.mu.Unlock()
	items = slices.DeleteFunc(items, func(item *queued) bool { return item.in == nil })
	for _, item := range items {
		item.sending = true
	}
	return items
}

// sendTrip sends the next command of each item, and returns how many have advanced.
func (q *queue) sendTrip(node uint32, items []*queued) (advanced int) {
	c := q.client
	if len(items) == 0 || c.running.Err() != nil {
		return 0
	}
	commands := make([][]any, len(items))
	for i, item := range items {
		if item.err != nil {
			c.counts.retried.Add(1)
		}
		commands[i] = item.nextCommand()
	}
	ctx, cancel := context.WithTimeout(c.running, max(c.timeout, tripTimeout))
	defer cancel()
	for i, o := range c.tryPipeline(ctx, node, commands) {
		if items[i].applyOutcome(o) {
			advanced++
		}
	}
	return advanced
}

// finishTrip removes the items that are finished or hopeless. Expiry counts only after a failed attempt, because a lease
// can outlive its reservation's TTL.
func (q *queue) finishTrip(items []*queued) {
	c := q.client
	for _, item := range items {
		switch {
		case !item.isPending():
		case c.running.Err() != nil || c.hasLostServer(&item.entry):
			item.reason = UnsettledClosed
		case isCurable(item.err) && !time.Now().Before(item.expiry.latest):
			item.reason = UnsettledExpired
		}
		if item.reason != "" {
			c.reporter.report(&item.entry)
		}
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, item := range items {
		item.sending = false
		if !item.isPending() {
			item.remove()
		}
	}
}

// isCurable reports whether time or an operator may end an error. That includes a rejected password.
func isCurable(err error) bool { return errors.Is(err, ErrUnavailable) || errors.Is(err, ErrOOM) }

// hasLostServer reports whether the last attempt of e has found the client closed, or its embedded server stopped.
func (c *Client) hasLostServer(e *entry) bool {
	_, replied := errors.AsType[redis.Error](e.err)
	return errors.Is(e.err, ErrUnavailable) && !replied && !c.transient(e.err)
}

// flush waits until the queue is empty or the timeout has passed, and then closes it to new entries. The goroutine gives
// up the rest when the client stops; stopped is closed after that.
func (q *queue) flush(timeout time.Duration) (stopped <-chan struct{}) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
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
