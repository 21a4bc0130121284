package embedded

import (
	"log/slog"
	"time"

	"github.com/stint-dev/stint/server/internal/logqueue"
)

// Maximum times to wait for the log queue to drain.
const (
	logFlushTimeoutAtExit   = time.Second
	logFlushTimeoutOnReturn = 250 * time.Millisecond // the wait before Start and Reload return, because their callers may inspect the log
)

// QueueLog returns a logger that queues lines for h and never blocks, and a function that waits a bounded time for
// the queue to drain. Start wraps Config.Logger in such a queue, so applications need not call QueueLog. The stint
// command calls it so that its own lines share the server's queue.
func QueueLog(h slog.Handler) (log *slog.Logger, flush func()) {
	queue := logqueue.New(h)
	return slog.New(queue), func() { queue.Flush(logFlushTimeoutAtExit) }
}

// newQueuedLogHandler returns the server's log handler. Once stopping is closed, audited commands no longer block
// on a stalled log.
func (c *Config) newQueuedLogHandler(stopping <-chan struct{}) *logqueue.Handler {
	to := c.Logger
	if to == nil {
		to = slog.Default().With("component", "stint")
	}
	return logqueue.New(to.Handler()).Wrap(c.newRewordingLogHandler, stopping)
}

// newRewordingLogHandler wraps h to reword messages for an embedding application. With Config.Watch, it also
// removes the advice to send SIGHUP.
func (c *Config) newRewordingLogHandler(h slog.Handler) slog.Handler {
	switch {
	case c.Logger == nil:
		h = rewordingLogHandler{h, slog.LevelWarn}
	case c.Standalone == nil:
		h = rewordingLogHandler{h, slog.LevelDebug}
	}
	if c.Watch {
		h = sighupAdviceFilter{h}
	}
	return h
}

func (s *Server) flushLog(limit time.Duration) { logqueue.Of(s.log).Flush(limit) }
