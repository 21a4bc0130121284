package client

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/stint-dev/stint/engine/limit"
)

const (
	// maxPatient is how many cancellations wait for the end of an outage. Further ones are retried only as checks are, so
	// that those for a lost shard do not crowd out those that can succeed.
	maxPatient = 1024

	// maxAbandoned bounds the goroutines that cancel in the background.
	maxAbandoned = 2 * maxPatient
)

// cancelCheck cancels what a check that was not allowed may have been charged under a random ID. It sends nothing after an
// ordinary denial, or an error that says that nothing was applied.
func (c *Client) cancelCheck(o *outcome) {
	var s settlement
	for i := range o.sent {
		q := &o.sent[i].q
		if !q.randomID || q.mode == limit.Peek || q.mode == limit.Force { // Force is for work that is done
			continue
		}
		state := o.stateAfterDenial(i)
		if state == absent {
			continue
		}
		s.id, s.expires = q.id, time.Now().Add(settleWindow) // at no cost, a claim cannot charge twice
		s.entries = append(s.entries, entry{policy: q.policy, key: q.key, name: string(q.name()), state: state})
	}
	if s.entries != nil {
		c.abandon(s)
	}
}

// stateAfterDenial returns what the server has of request i of a check that was not allowed.
func (o *outcome) stateAfterDenial(i int) entryState {
	switch {
	case o.unknown && o.sent[i].q.policy == "": // a claim needs a policy
		return optional
	case o.unknown:
		return uncertain
	case o.partial:
		return raced
	case i < len(o.rows):
		row, _ := o.rows[i].([]any)
		if len(row) > 0 && slices.Contains(row[1:], "repeat") { // charged before another shard denied
			return optional
		}
	}
	return absent
}

// abandoned are the requests that are being cancelled in the background.
type abandoned struct {
	mu      sync.Mutex
	n       int
	closed  bool
	running sync.WaitGroup
}

// abandon cancels what a request that does not run may have been charged. Its caller's time may be used up.
func (c *Client) abandon(s settlement) {
	for i := range s.entries {
		s.entries[i].cost = 0
	}
	if !s.needsServer() {
		return
	}
	a := &c.abandoned
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed || a.n == maxAbandoned {
		c.counts.stranded.Add(1)
		return
	}
	s.hurried = a.n >= maxPatient
	a.n++
	a.running.Go(func() {
		if c.sendSettlement(context.Background(), &s) != nil {
			c.counts.stranded.Add(1)
		}
		a.mu.Lock()
		defer a.mu.Unlock()
		a.n--
	})
}

// endRetries has all calls end with their current attempt, and waits for those in the background.
func (c *Client) endRetries() {
	a := &c.abandoned
	a.mu.Lock()
	if !a.closed {
		a.closed = true
		close(c.closing)
	}
	a.mu.Unlock()
	a.running.Wait()
}
