package session

import (
	"context"

	"github.com/stint-dev/stint/server/internal/handlers/introspect"
)

// On a single node, some replies wait for the disk: see introspect.SyncBarrier. A session runs all the batches of one
// Flush first, so that they share the wait. An event loop must not wait, so there the session keeps the replies. The
// loop then asks for the sync and calls Release, or it hands the connection to a goroutine, whose Flush waits.

// manyAuditLines is the number of audit lines that take about a millisecond to write. The sync of a batch with that
// many runs meanwhile.
const manyAuditLines = 100

// heldReplies are the replies that an event loop's Flush has kept.
type heldReplies struct {
	any     bool
	replies []byte
	offset  int // the position that replies had in the loop's buffer
}

// maxKeptHeldBytes is the largest buffer of held replies that a connection keeps for reuse.
const maxKeptHeldBytes = 1 << 10

func (h *heldReplies) reset() {
	*h = heldReplies{replies: h.replies[:0]}
	if cap(h.replies) > maxKeptHeldBytes {
		h.replies = nil
	}
}

// heldError means that Flush has kept its replies for the next Flush, which will block. Its value is the number of
// commands that ran.
type heldError int

func (heldError) Error() string { return "replies wait for the disk" }

// Late returns the number of commands that ran.
func (e heldError) Late() (ran int) { return int(e) }

// Held is a marker method by which the transport recognizes that it must call Flush again.
func (heldError) Held() {}

// holdReplies ends a non-blocking Flush, whose replies begin at out[from]. end is the result of run.
func (s *Session) holdReplies(w *pipelineWork, out []byte, from int, end error) ([]byte, error) {
	s.held = heldReplies{any: true, replies: append(s.held.replies, out[from:]...), offset: from}
	if w.receiptExpired {
		end = errReceiptExpired
	}
	if end != nil {
		s.closeReason = end
	}
	ran := w.next
	w.free()
	return out[:from], heldError(ran)
}

// releaseHeldReplies waits for the disk, and appends the held replies to out.
func (s *Session) releaseHeldReplies(out []byte) []byte {
	out = append(out, s.awaitSync(s.held.replies, s.held.offset)...)
	s.held.reset()
	return out
}

// CanRelease reports whether the held replies wait only for billed usage, and the connection stays open.
func (s *Session) CanRelease() bool { return s.unsynced.OnlyBilled() && s.closeReason == nil }

// Release appends the held replies to out. CanRelease must be true, and the caller must have waited for the disk.
func (s *Session) Release(out []byte) []byte {
	out = append(out, s.held.replies...)
	s.unsynced = introspect.PendingSync{}
	s.held.reset()
	return out
}

// awaitSync waits for the disk, and returns the replies to send. offset is as in introspect.SyncBarrier.Release.
func (s *Session) awaitSync(replies []byte, offset int) []byte {
	if s.beforeWait != nil {
		s.beforeWait()
	}
	return s.server.Barrier.Release(context.Background(), &s.unsynced, replies, offset)
}
