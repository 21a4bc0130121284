package logqueue

import (
	"context"
	"log/slog"
	"time"
)

// Handler is a slog.Handler that passes records to another one through a queue. Its derived handlers share the queue.
type Handler struct {
	queue    *queue
	next     slog.Handler
	stopping <-chan struct{} // closing it unblocks callers of Audit; may be nil
}

// New returns a handler that queues records for next. If next is already a *Handler, it is returned unchanged.
func New(next slog.Handler) *Handler {
	if h, queued := next.(*Handler); queued {
		return h
	}
	return &Handler{queue: &queue{root: next}, next: next}
}

// Of returns the logger's handler if it is a *Handler, or nil. log may be nil.
func Of(log *slog.Logger) *Handler {
	if log == nil {
		return nil
	}
	h, _ := log.Handler().(*Handler)
	return h
}

// Wrap returns a handler that shares h's queue, and writes to wrap(h.next). Once the stopping channel is closed,
// the new handler's Audit method no longer blocks on a stalled log.
func (h *Handler) Wrap(wrap func(slog.Handler) slog.Handler, stopping <-chan struct{}) *Handler {
	return &Handler{h.queue, wrap(h.next), stopping}
}

func (h *Handler) Enabled(ctx context.Context, level slog.Level) bool {
	return h.next.Enabled(ctx, level)
}

func (h *Handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &Handler{h.queue, h.next.WithAttrs(attrs), h.stopping}
}

func (h *Handler) WithGroup(name string) slog.Handler {
	return &Handler{h.queue, h.next.WithGroup(name), h.stopping}
}

// Handle queues a record, or drops it if the queue is full. It never waits.
func (h *Handler) Handle(_ context.Context, r slog.Record) error {
	h.enqueue(r, false)
	return nil
}

// Keep queues an audit line even if the queue is full. It never blocks, so the caller must apply backpressure: see
// Congested.
func (h *Handler) Keep(r slog.Record) { h.enqueue(r, true) }

// Audit queues an audit line and waits until it is written. If the log is stalled, Audit returns early, unless the
// queue of audit lines is full (see Congested).
func (h *Handler) Audit(r slog.Record) { h.queue.waitUntilWritten(h.enqueue(r, true), h.stopping) }

func (h *Handler) enqueue(r slog.Record, audit bool) uint64 {
	snapshot, bytes := snapshotRecord(r)
	return h.queue.enqueue(line{to: h.next, record: snapshot, bytes: bytes, audit: audit})
}

// Congested reports whether the log is stalled and has no room for more audit lines. h may be nil.
func (h *Handler) Congested() bool {
	if h == nil {
		return false
	}
	p := h.queue.progress()
	return p.auditFull && p.untilStall <= 0
}

// Flush waits until the queue is empty, for at most limit. It returns sooner if a write was already hanging.
func (h *Handler) Flush(limit time.Duration) { h.queue.awaitEmpty(limit) }

// Dropped returns the number of lines lost because the queue was full or the write failed. h may be nil.
func (h *Handler) Dropped() int64 {
	if h == nil {
		return 0
	}
	h.queue.mu.Lock()
	defer h.queue.mu.Unlock()
	return h.queue.dropped
}
