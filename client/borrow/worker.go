package borrow

import (
	"context"
	"slices"
	"time"
)

// pipelineTimeout bounds a pipeline of BORROW commands. No request waits for that pipeline.
const pipelineTimeout = time.Second

// runWorker sends the commands that are due, one pipeline at a time, until Close. A loan therefore has at most one
// command in flight.
func (b *Borrower) runWorker() {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for !b.isStopped() {
		pending, commands, next := b.collectDueCommands(false)
		if len(pending) > 0 {
			ctx, cancel := context.WithTimeout(context.Background(), pipelineTimeout)
			b.sendPipeline(ctx, pending, commands)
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
	b.returnAllLoans()
}

func (b *Borrower) isStopped() bool {
	select {
	case <-b.stop:
		return true
	default:
		return false
	}
}

// collectDueCommands returns the commands for the loans that are due, and the time until the next loan is due. It
// also removes idle keys.
func (b *Borrower) collectDueCommands(closing bool) (pending []pendingBorrow, commands [][]string, next time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := b.now()
	b.closed, next = closing, time.Hour
	b.loans = slices.DeleteFunc(b.loans, func(l *loan) (gone bool) {
		if closing || l.due.Load() <= now {
			l.mu.Lock()
			defer l.mu.Unlock()
			o, args, gone := l.planNextCommand(now, b.rtt, closing)
			if gone {
				l.addToStats(&b.retired)
				b.table.remove(l)
				return true
			}
			if args != nil {
				pending, commands = append(pending, o), append(commands, args)
			}
		}
		next = min(next, time.Duration(l.due.Load()-now))
		return false
	})
	return pending, commands, next
}

func (b *Borrower) sendPipeline(ctx context.Context, pending []pendingBorrow, commands [][]string) {
	b.commands.Add(int64(len(commands)))
	sent := instant{b.now(), time.Now().UnixNano()}
	replies := b.send(ctx, commands)
	now := b.now()
	if len(replies) != len(pending) {
		replies = make([]any, len(pending))
	}
	if replies[0] != nil { // the round-trip estimate rises at once, and decays slowly
		b.rtt = max(min(now-sent.mono, int64(pipelineTimeout)), b.rtt-b.rtt/8) // cap the sample, which exceeds pipelineTimeout if the process was paused
	}
	for i := range pending {
		o := &pending[i]
		o.mu.Lock()
		o.applyReply(replies[i], sent, now, b.rtt)
		o.mu.Unlock()
	}
}

// returnAllLoans closes all loans. It sends up to two rounds of commands, because the first round's replies can
// reveal more tokens to return.
func (b *Borrower) returnAllLoans() {
	ctx, cancel := context.WithTimeout(context.Background(), pipelineTimeout)
	defer cancel()
	for range 2 {
		if pending, commands, _ := b.collectDueCommands(true); len(pending) > 0 && ctx.Err() == nil {
			b.sendPipeline(ctx, pending, commands)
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
