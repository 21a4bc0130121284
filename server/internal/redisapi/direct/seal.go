package direct

import (
	"sync/atomic"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/backend/local"
)

// sealableStore wraps a single node's store so that a decision that misses the final flush is not acknowledged.
// Such late decisions can happen because shutdown cannot stop the host application's goroutines, such as a handler
// that waits for a request body.
type sealableStore struct {
	*local.Store
	sealed atomic.Bool // if still false after a decision, the final flush includes that decision
}

// Run implements store.Store.
func (s *sealableStore) Run(b *store.Batch) bool {
	before := len(b.Out)
	s.Store.Run(b)
	if s.sealed.Load() {
		b.Out, b.Outcome, b.Why = b.Out[:before], store.Unknown, "the server has stopped"
	}
	return true
}

// Seal makes all later decisions of a single-node store fail. It does nothing for other stores. Call it before the
// final flush.
func (s *Caller) Seal() {
	if s.local != nil {
		s.local.sealed.Store(true)
	}
}
