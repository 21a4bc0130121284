package embedded

import (
	"log/slog"
	"time"

	"github.com/stint-dev/stint/server/internal/logqueue"
)

// How long the log may catch up.
const (
	flushAtExit   = time.Second
	flushOnReturn = 250 * time.Millisecond // of Start and Reload, whose callers may look for their lines
)

// QueueLog returns a logger that never waits for h, and a function that lets h catch up for a bounded time. Start
// puts any Config.Logger behind such a queue, so an application needs no call. The stint command makes one itself, so
// that its own lines share the server's queue.
func QueueLog(h slog.Handler) (log *slog.Logger, flush func()) {
	queue := logqueue.New(h)
	return slog.New(queue), func() { queue.Flush(flushAtExit) }
}

// newQueuedLogHandler returns the handler of a server's log. Once stopping is closed, no audit line holds its client back.
func (c *Config) newQueuedLogHandler(stopping <-chan struct{}) *logqueue.Handler {
	to := c.Logger
	if to == nil {
		to = slog.Default().With("component", "stint")
	}
	return logqueue.New(to.Handler()).Wrap(c.newRewordingLogHandler, stopping)
}

// newRewordingLogHandler adapts messages to the host, and drops the advice that Watch makes needless.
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
