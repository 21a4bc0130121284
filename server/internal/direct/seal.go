package direct

import (
	"sync/atomic"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/local"
)

// sealableStore is the store of a single node. Nothing can cut off a goroutine of the host, such as a handler that waits for
// a request body, so it may decide after the final flush. Such a decision must not be acknowledged.
type sealableStore struct {
	*local.Store
	sealed atomic.Bool // read after a decision: if it is false then, the final flush has that decision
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

// Seal makes all later decisions of the server fail. Call it before the final flush.
func (s *Caller) Seal() {
	if s.local != nil {
		s.local.sealed.Store(true)
	}
}
