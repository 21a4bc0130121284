package borrow

import (
	"context"
	"slices"
	"time"
)

// tripTimeout bounds a pipeline. No request waits for it.
const tripTimeout = time.Second

// work sends the commands that are due, all in one pipeline, until Close. So a loan has one command under way at most.
func (b *Borrower) work() {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for !b.stopped() {
		orders, commands, next := b.collect(false)
		if len(orders) > 0 {
			ctx, cancel := context.WithTimeout(context.Background(), tripTimeout)
			b.trip(ctx, orders, commands)
			cancel()
			next = 0
		}
		timer.Reset(next)
		select {
		case <-b.stop:
		case <-b.wake:
		case <-timer.C:
		}
	}
	b.returnAll()
}

func (b *Borrower) stopped() bool {
	select {
	case <-b.stop:
		return true
	default:
		return false
	}
}

// collect plans the loans that are due, and returns how long it is until the next one is.
func (b *Borrower) collect(closing bool) (orders []order, commands [][]string, next time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := b.now()
	b.closed, next = closing, time.Hour
	b.loans = slices.DeleteFunc(b.loans, func(l *loan) (gone bool) {
		if closing || l.due.Load() <= now {
			l.mu.Lock()
			defer l.mu.Unlock()
			o, words, gone := l.plan(now, b.rtt, closing)
			if gone {
				l.addTo(&b.retired)
				b.table.remove(l)
				return true
			}
			if words != nil {
				orders, commands = append(orders, o), append(commands, words)
			}
		}
		next = min(next, time.Duration(l.due.Load()-now))
		return false
	})
	return orders, commands, next
}

func (b *Borrower) trip(ctx context.Context, orders []order, commands [][]string) {
	b.commands.Add(int64(len(commands)))
	sent := instant{b.now(), time.Now().UnixNano()}
	replies := b.send(ctx, commands)
	now := b.now()
	if len(replies) != len(orders) {
		replies = make([]any, len(orders))
	}
	if replies[0] != nil { // it rises at once, and falls slowly
		b.rtt = max(min(now-sent.mono, int64(tripTimeout)), b.rtt-b.rtt/8) // a longer one was a pause
	}
	for i := range orders {
		o := &orders[i]
		o.mu.Lock()
		o.applyReply(replies[i], sent, now, b.rtt)
		o.mu.Unlock()
	}
}

// returnAll closes the loans. The second round is for tokens of which only the first reply tells.
func (b *Borrower) returnAll() {
	ctx, cancel := context.WithTimeout(context.Background(), tripTimeout)
	defer cancel()
	for range 2 {
		if orders, commands, _ := b.collect(true); len(orders) > 0 && ctx.Err() == nil {
			b.trip(ctx, orders, commands)
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, l := range b.loans {
		l.mu.Lock()
		l.account = account{}
		l.mu.Unlock()
	}
}
