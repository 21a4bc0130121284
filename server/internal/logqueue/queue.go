// Package logqueue stands between a server and its log, which may stall: a pipe that nobody reads, a hung disk, an
// embedder's handler. Raft logs on its main loop and the engine's callers log under locks, so nobody who logs may wait.
//
// Lines are queued, and one goroutine writes them in order. It runs only while there are lines. When the queue is full,
// ordinary lines are dropped and counted. Audit lines are never dropped; their writers are held back instead.
package logqueue

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

const (
	// maxBytes bounds the ordinary lines in the queue, and separately the audit lines before their writers are held back.
	maxBytes = 4 << 20
	// stallAfter is the age of the oldest unwritten line at which the log counts as stalled, and nobody waits for it.
	stallAfter = 250 * time.Millisecond
)

// line is a record with the handler that writes it.
type line struct {
	to     slog.Handler
	record slog.Record
	bytes  int
	audit  bool
	queued time.Time
}

type queue struct {
	root slog.Handler // writes the notice of dropped lines

	mu         sync.Mutex
	lines      []line    // the first is being written
	writeStart time.Time // since when
	bytes      int       // of the ordinary lines
	auditBytes int
	accepted   uint64        // lines ever queued; a line's number is the count with it
	finished   uint64        // lines ever written or failed
	advanced   chan struct{} // closed when finished grows; nil while nobody waits
	dropped    int64         // lines that found no room, or whose write failed
	reported   int64         // those that the log has been told of
	reportAt   uint64        // the line after which the next notice is due
}

// enqueue queues a line and returns its number, or 0 if it is dropped.
func (q *queue) enqueue(l line) uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !l.audit && q.bytes >= maxBytes {
		q.countDropped()
		return 0
	}
	if len(q.lines) == 0 {
		q.writeStart = time.Now()
		go q.writeAll()
	}
	return q.appendLine(l)
}

func (q *queue) appendLine(l line) uint64 {
	l.queued = time.Now()
	q.lines = append(q.lines, l)
	*q.byteCounterFor(&l) += l.bytes
	q.accepted++
	return q.accepted
}

func (q *queue) byteCounterFor(l *line) *int {
	if l.audit {
		return &q.auditBytes
	}
	return &q.bytes
}

func (q *queue) countDropped() {
	if q.dropped == q.reported {
		q.reportAt = q.accepted
	}
	q.dropped++
}

// writeAll is the goroutine that writes lines until none is left. Flush waits for it, as far as the log allows.
func (q *queue) writeAll() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.lines) > 0 {
		l := q.lines[0]
		q.mu.Unlock()
		err := l.to.Handle(context.Background(), l.record)
		q.mu.Lock()
		q.popWrittenLine()
		switch {
		case err != nil:
			q.countDropped()
		case q.dropped > q.reported && q.finished >= q.reportAt:
			q.reportDropped()
		}
	}
	q.lines = nil
}

func (q *queue) popWrittenLine() {
	*q.byteCounterFor(&q.lines[0]) -= q.lines[0].bytes
	q.lines[0] = line{}
	q.lines = q.lines[1:]
	q.finished++
	q.writeStart = time.Now()
	if q.advanced != nil {
		close(q.advanced)
		q.advanced = nil
	}
}

// reportDropped queues a notice of the gap, whatever the log level. It follows a write that has succeeded, so a closed
// log does not cause an endless chain of notices.
func (q *queue) reportDropped() {
	notice := slog.NewRecord(time.Now(), slog.LevelWarn, "log lines were dropped, because the log was not read in time or could not be written", 0)
	notice.AddAttrs(slog.Int64("lines", q.dropped-q.reported))
	q.reported = q.dropped
	q.appendLine(line{to: q.root, record: notice})
}

// progress is what a waiter sees of the queue.
type progress struct {
	finished   uint64
	empty      bool
	writing    time.Duration // how long the current write has taken
	untilStall time.Duration // not positive: the log is stalled
	auditFull  bool
	advanced   <-chan struct{}
}

func (q *queue) progress() progress {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.lines) == 0 {
		return progress{finished: q.finished, empty: true, untilStall: stallAfter}
	}
	if q.advanced == nil {
		q.advanced = make(chan struct{})
	}
	return progress{
		finished:   q.finished,
		writing:    time.Since(q.writeStart),
		untilStall: stallAfter - time.Since(q.lines[0].queued),
		auditFull:  q.auditBytes >= maxBytes,
		advanced:   q.advanced,
	}
}

// waitUntilWritten waits until a line is written or the log is stalled. While the audit lines fill their share, it waits for
// a stalled log too, until stopping is closed.
func (q *queue) waitUntilWritten(number uint64, stopping <-chan struct{}) {
	for {
		p := q.progress()
		switch {
		case p.finished >= number:
			return
		case p.untilStall > 0:
			select {
			case <-p.advanced:
			case <-time.After(p.untilStall):
			}
		case p.auditFull:
			select {
			case <-p.advanced:
			case <-stopping:
				return
			}
		default:
			return
		}
	}
}

// awaitEmpty waits until all lines are written, for at most limit. The time for which a write has been hanging counts
// towards that, so a log that stalled long ago delays nobody.
func (q *queue) awaitEmpty(limit time.Duration) {
	timeout := time.NewTimer(limit)
	defer timeout.Stop()
	for p := q.progress(); !p.empty; p = q.progress() {
		select {
		case <-p.advanced:
		case <-time.After(limit - p.writing):
			return
		case <-timeout.C:
			return
		}
	}
}
