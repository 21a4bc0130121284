package session

import (
	"slices"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/command"
	"github.com/stint-dev/stint/server/introspect"
	"github.com/stint-dev/stint/server/resp"
)

// With Raft, an event loop submits the pipelines of its connections and flushes each when it is committed. That works for
// the usual pipeline, which is one batch. Any other needs a goroutine, which can wait in Flush.

// CanSubmit reports whether the connection is in a state in which Submit can accept a pipeline.
func (s *Session) CanSubmit() bool {
	return s.end == nil && s.conn.Authenticated && s.tx == nil && s.port == nil && s.conn.Inbox == nil && s.server.Asker.CanSubmit()
}

// Submit passes all that was collected to the store, without waiting. If it is not one batch, Submit does nothing and
// returns false. Otherwise answered is called once, on any goroutine, when the store is done. Flush must follow in both
// cases, with the same cut.
func (s *Session) Submit(cut bool, answered func()) bool {
	w := s.work
	if w == nil || !s.refreshACL() || !s.CanSubmit() || !s.isOneBatch(w) {
		return false
	}
	start := introspect.Ticks()
	if s.receiptMayHaveExpired(w.items, start) {
		return false
	}
	s.work = nil // as in Flush, in case of a panic
	s.pipe.continued = cut
	s.prepareBatch(w.items, false)
	s.beginBatch(w, w.items, w.replies[:0], start)
	s.server.Asker.Submit(w.batch, w.checks, answered)
	s.work, w.submitted = w, true
	return true
}

// isOneBatch reports whether run would pass all items to the store in one batch, and do nothing else.
func (s *Session) isOneBatch(w *pipelineWork) bool {
	if w.audits {
		return false
	}
	permitted, _ := s.permittedPrefix(w)
	if len(permitted) < len(w.items) {
		return false
	}
	if first := &w.items[0]; len(w.items) == 1 {
		return s.isStoreCommand(first) && s.commandAt(first.Cmd).Flags&command.Slow == 0
	}
	return !slices.ContainsFunc(w.items, func(item store.Request) bool { return !s.isBatchable(&item) })
}

// Concluded reports whether Flush will finish the submitted pipeline at once. Call it only after the store has answered.
func (s *Session) Concluded() bool {
	b := s.work.batch
	return b.Concluded(len(s.work.items)) && len(b.Out) < resp.FlushBytes
}

// awaitSubmitted is the rest of runBatch for a batch that Submit has begun.
func (s *Session) awaitSubmitted(w *pipelineWork, out []byte) ([]byte, int) {
	w.submitted = false
	replies, n := s.endBatch(w, s.server.Asker.Await(w.batch), nil, 0)
	if cap(replies) <= maxKeptReplies {
		w.replies = replies
	}
	return append(out, replies...), n
}

// maxKeptReplies bounds the buffer that a pipeline keeps for the replies to submitted batches, bytes.
const maxKeptReplies = 16 << 10
