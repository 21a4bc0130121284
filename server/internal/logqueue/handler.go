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
	stopping <-chan struct{} // releases the writers of audit lines; may be nil
}

// New returns a handler with a queue in front of next, or next itself if it has one.
func New(next slog.Handler) *Handler {
	if h, queued := next.(*Handler); queued {
		return h
	}
	return &Handler{queue: &queue{root: next}, next: next}
}

// Of returns the handler of a logger if it has a queue, or nil. log may be nil.
func Of(log *slog.Logger) *Handler {
	if log == nil {
		return nil
	}
	h, _ := log.Handler().(*Handler)
	return h
}

// Wrap returns a handler on the same queue whose lines go through a wrapper when they are written. Once stopping is
// closed, its audit lines hold nobody back.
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

// Keep queues an audit line, however full the queue is. It never waits, so the caller must bound its lines: see Congested.
func (h *Handler) Keep(r slog.Record) { h.enqueue(r, true) }

// Audit queues an audit line and waits until it is written. It does not wait for a stalled log, unless that is Congested.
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

// Flush waits until the queue is empty, for at most limit, and less if a write hangs.
func (h *Handler) Flush(limit time.Duration) { h.queue.awaitEmpty(limit) }

// Dropped counts the lines that found no room in the queue, or whose write has failed. h may be nil.
func (h *Handler) Dropped() int64 {
	if h == nil {
		return 0
	}
	h.queue.mu.Lock()
	defer h.queue.mu.Unlock()
	return h.queue.dropped
}
