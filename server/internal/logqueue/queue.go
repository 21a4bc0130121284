// Package logqueue makes logging asynchronous, because the output may stall on an unread pipe, a hung disk or an
// embedder's handler. Raft logs on its main loop and the engine's callers log under locks, so logging must not
// block.
//
// One goroutine writes the queued lines in order, and runs only while the queue is not empty. When the queue is
// full, ordinary lines are dropped and counted. Audit lines are queued regardless, and callers of Audit block
// instead (backpressure).
package logqueue

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

const (
	// maxBytes is the queue's capacity, which applies separately to ordinary lines and audit lines. Beyond it,
	// ordinary lines are dropped and callers of Audit block.
	maxBytes = 4 << 20
	// stallAfter is how long the oldest line may stay unwritten before the log counts as stalled, and Audit stops
	// waiting for it.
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
	lines      []line    // lines[0] is being written
	writeStart time.Time // when the write of lines[0] began
	bytes      int       // total size of the queued non-audit lines
	auditBytes int
	accepted   uint64        // lines ever queued, which is also the latest line's sequence number
	finished   uint64        // lines ever written or failed
	advanced   chan struct{} // closed when q.finished grows; created on demand by q.progress
	dropped    int64         // lines lost to a full queue or a failed write
	reported   int64         // dropped lines already reported in a notice
	reportAt   uint64        // sequence number of the line after which the next notice is due
}

// enqueue queues a line and returns its sequence number, or 0 if it is dropped.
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

// writeAll writes lines until the queue is empty. It runs on its own goroutine, which Flush waits for with a
// timeout.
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

// reportDropped queues a notice about dropped lines, regardless of the log level. It is called only after a
// successful write, so that a closed log does not cause an endless chain of notices.
func (q *queue) reportDropped() {
	notice := slog.NewRecord(time.Now(), slog.LevelWarn, "log lines were dropped, because the log was not read in time or could not be written", 0)
	notice.AddAttrs(slog.Int64("lines", q.dropped-q.reported))
	q.reported = q.dropped
	q.appendLine(line{to: q.root, record: notice})
}

// progress is a snapshot of the queue's state, for waiting goroutines.
type progress struct {
	finished   uint64
	empty      bool
	writing    time.Duration // how long the current write has taken
	untilStall time.Duration // time until the log counts as stalled; <= 0 if it already does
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

// waitUntilWritten waits until the line with the given sequence number is written, or the log stalls. If the queued
// audit lines have reached maxBytes, it also waits during a stall, unless the stopping channel is closed.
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

// awaitEmpty waits until all lines are written, for at most limit. Time already spent in the current write counts
// towards limit, so a log that stalled long ago causes no delay.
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
