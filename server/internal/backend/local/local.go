// Package local implements store.Store for a single node: it executes each batch synchronously, in memory, at one
// reading of the clock. Package persist saves the state.
package local

import (
	"context"
	"sync"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
)

// Store is a store.Store on one keyspace. Any number of goroutines may run batches on it. In a batch that is not
// Atomic, a read of several keys (EXISTS, MGET) handles them one after the other.
type Store struct {
	// AwaitSync, if not nil, blocks until the changes of b are on disk. Its replies begin at b.Out[from]. It is
	// called only if engine.Tx.NeedsSync is true. Set it before the first batch.
	AwaitSync func(b *store.Batch, from int)

	ks       *engine.Keyspace
	clock    *Clock
	exec     store.Executor
	txs      sync.Pool // pool of *engine.Tx
	overlays sync.Pool // pool of *engine.Overlay, for Atomic batches
}

var _ store.Store = (*Store)(nil)

// New makes a store that runs requests through exec.
func New(ks *engine.Keyspace, clock *Clock, exec store.Executor) *Store {
	return &Store{ks: ks, clock: clock, exec: exec}
}

// Run executes the batch synchronously and always returns true. If the replies of a non-atomic batch grow large, or
// a command would block, it stops early and truncates b.Requests to match.
func (s *Store) Run(b *store.Batch) bool {
	if b.Atomic {
		s.runAtomic(b)
		return true
	}
	tx, _ := s.txs.Get().(*engine.Tx)
	if tx == nil {
		tx = new(engine.Tx)
	}
	s.ks.BeginInto(tx, s.clock.Now())
	done := false
	defer func() {
		// If a command panics, release its stripe lock and do not reuse the transaction. The panic then ends only
		// the command's connection.
		tx.End()
		if done {
			s.txs.Put(tx)
		}
	}()
	out, ran := s.exec.Execute(tx, b.Requests, b.Out)
	from := len(b.Out)
	b.Out, b.Requests = out, b.Requests[:ran]
	if tx.NeedsSync() {
		tx.End() // journal the changes, and release the locks before the wait
		s.syncOrDefer(b, from)
	}
	done = true
	return true
}

func (s *Store) runAtomic(b *store.Batch) {
	o, _ := s.overlays.Get().(*engine.Overlay)
	if o == nil {
		o = s.ks.NewOverlay()
	}
	var out []byte
	var last *engine.Tx
	from, ran := len(b.Out), 0
	kept := s.ks.Atomic(o, s.clock.Now(), func(tx *engine.Tx) bool {
		last, out, ran = tx, b.Out, 0
		for ran < len(b.Requests) {
			reply, n := s.exec.Execute(tx, b.Requests[ran:], out)
			if n == 0 { // the command would block, so roll back
				out, ran = b.Out, 0
				return false
			}
			out, ran = reply, ran+n
		}
		return true
	})
	// A panic skips these lines, so the batch gets no replies and the overlay is not reused.
	b.Out, b.Requests = out, b.Requests[:ran]
	needsSync := kept && last.NeedsSync()
	s.overlays.Put(o)
	if needsSync {
		s.syncOrDefer(b, from)
	}
}

// syncOrDefer waits until the changes of b are on disk, or leaves that to the caller.
func (s *Store) syncOrDefer(b *store.Batch, from int) {
	switch {
	case s.AwaitSync == nil:
	case b.DefersSync:
		b.Unsynced = true
	default:
		s.AwaitSync(b, from)
	}
}

// BeginAt begins tx at time t, which the caller has just read from the monotonic clock. This saves a second clock
// read. A jump of the wall clock is noticed only at the next call of Clock.Now, as in Run.
func (s *Store) BeginAt(tx *engine.Tx, t time.Time) { s.ks.BeginInto(tx, s.clock.timeAt(t)) }

// Update runs f synchronously in a transaction.
func (s *Store) Update(_ context.Context, f func(*engine.Tx)) error {
	tx := s.ks.Begin(s.clock.Now())
	defer tx.End()
	f(tx)
	return nil
}

// Now returns the time of a decision that would be made now, in unix ns.
func (s *Store) Now() int64 { return max(s.clock.Now(), s.ks.Latest()) }

// FreezeClock freezes the decision clock at the unix time ns.
func (s *Store) FreezeClock(ns int64) { s.clock.Freeze(ns) }

// RunClock unfreezes the decision clock.
func (s *Store) RunClock() { s.clock.Run(s.ks.Latest()) }

// Reset empties the keyspace, resets the clock to the wall clock, and clears the log of recent denials.
func (s *Store) Reset() error {
	s.ks.Reset()
	s.clock.Reset()
	s.ks.BeginRefusals(s.clock.Now())
	return nil
}
