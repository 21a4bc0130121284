package session

import (
	"slices"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/internal/handlers/introspect"
	"github.com/stint-dev/stint/server/resp"
)

// Under Raft, an event loop submits each connection's pipeline without blocking, and flushes the replies after the
// commit. This works only for a pipeline that forms a single batch, which is the usual case. Other pipelines need a
// goroutine that can block in Flush.

// CanSubmit reports whether the connection is in a state in which Submit can accept a pipeline.
func (s *Session) CanSubmit() bool {
	return s.closeReason == nil && s.conn.Authenticated && s.tx == nil && s.port == nil && s.conn.Inbox == nil && s.server.Asker.CanSubmit()
}

// Submit passes the collected commands to the store without blocking. If they do not form a single batch, it does
// nothing and returns false. Otherwise the answered callback runs once, on any goroutine, when the store is done.
// In both cases the caller must then call Flush with the same value of cut.
func (s *Session) Submit(cut bool, answered func()) bool {
	w := s.work
	if w == nil || !s.refreshACL() || !s.CanSubmit() || !s.fitsOneBatch(w) {
		return false
	}
	start := introspect.Ticks()
	if s.receiptMayHaveExpired(w.items, start) {
		return false
	}
	s.work = nil // detach w, so that it is not reused after a panic
	s.pipe.continued = cut
	s.prepareBatch(w, w.items, false)
	s.beginBatch(w, w.items, w.replies[:0], start)
	s.server.Asker.Submit(w.batch, w.checks, answered)
	s.work, w.submitted = w, true
	return true
}

// fitsOneBatch reports whether Session.run would do nothing but pass all of w.items to the store as a single batch.
func (s *Session) fitsOneBatch(w *pipelineWork) bool {
	if w.audits {
		return false
	}
	permitted, _ := s.leadingPermittedCommands(w)
	if len(permitted) < len(w.items) {
		return false
	}
	if first := &w.items[0]; len(w.items) == 1 {
		return s.isStoreCommand(first) && s.commandAt(first.Cmd).Flags&command.Slow == 0
	}
	return !slices.ContainsFunc(w.items, func(item store.Request) bool { return !s.isBatchable(&item) })
}

// Concluded reports whether Flush will finish the submitted pipeline without blocking. Call it only after the store
// has answered.
func (s *Session) Concluded() bool {
	b := s.work.batch
	return b.Concluded(len(s.work.items)) && len(b.Out) < resp.FlushBytes
}

// awaitSubmitted waits for a batch that Submit has started, and completes it as runBatch would.
func (s *Session) awaitSubmitted(w *pipelineWork, out []byte) ([]byte, int) {
	w.submitted = false
	replies, n := s.endBatch(w, s.server.Asker.Await(w.batch), nil, 0)
	if cap(replies) <= maxKeptReplies {
		w.replies = replies
	}
	return append(out, replies...), n
}

// maxKeptReplies is the largest reply buffer of a submitted batch that is kept for reuse, in bytes.
const maxKeptReplies = 16 << 10
