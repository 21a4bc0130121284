package client

import (
	"context"
	"sync/atomic"
	"time"
)

const (
	// pollSpacing is what each poller adds to the interval of all pollers. With jitter, they send about 530 commands a
	// second together. That leaves the settlement queue its share of 1,000.
	pollSpacing = 2500 * time.Microsecond

	// pollerOutageMemory is how long new waiters assume that an outage goes on after a waiter has last seen it.
	pollerOutageMemory = 10 * time.Second
)

// pollers bounds the load that a client's waiters cause. A poller is a slotQueue, or a waiter's check in an outage.
type pollers struct {
	count    atomic.Int64
	outageAt atomic.Pointer[time.Time]
}

// nextPause returns shortest, or a longer time if there are many pollers. Jitter shortens either by up to half.
func (p *pollers) nextPause(shortest time.Duration) time.Duration {
	return withJitter(max(shortest, time.Duration(p.count.Load())*pollSpacing))
}

func (p *pollers) noteOutage() { p.outageAt.Store(new(time.Now())) }

func (p *pollers) sawOutage() bool {
	at := p.outageAt.Load()
	return at != nil && time.Since(*at) < pollerOutageMemory
}

// poller is a waiter's check. It counts only from its first pause, so that a burst of new waiters slows nobody down.
type poller struct {
	all     *pollers
	counted bool
}

type pollerKey struct{}

// newPoller returns a context under which retries are paced by retryPause. The caller must call leave.
func (p *pollers) newPoller(ctx context.Context) (context.Context, *poller) {
	one := &poller{all: p}
	return context.WithValue(ctx, pollerKey{}, one), one
}

func (p *poller) nextPause(shortest time.Duration) time.Duration {
	if !p.counted {
		p.counted = true
		p.all.count.Add(1)
	}
	return p.all.nextPause(shortest)
}

func (p *poller) leave() {
	if p.counted {
		p.all.count.Add(-1)
	}
}

// retryPause returns the pause before the next attempt of a call. For a waiter, it can exceed the backoff.
func retryPause(ctx context.Context, backoff time.Duration) time.Duration {
	if p, ok := ctx.Value(pollerKey{}).(*poller); ok {
		return p.nextPause(backoff)
	}
	return withJitter(backoff)
}
