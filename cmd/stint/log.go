package main

import (
	"bytes"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/server/embedded"
)

// openLog creates the server's logger, and the level variable that CONFIG SET changes. After this call, a stalled
// or closed stderr can neither stop the process nor keep it from exiting. Call flush before exiting.
func openLog(p *cli.Process, cfg *serveOptions) (log *slog.Logger, level *slog.LevelVar, flush func()) {
	// By default, a write to a closed stderr kills a Go process with SIGPIPE, which systemd treats as a clean exit.
	signal.Ignore(syscall.SIGPIPE)
	level = new(slog.LevelVar)
	if err := level.UnmarshalText([]byte(cfg.LogLevel)); err != nil {
		level.Set(slog.LevelInfo)
	}
	options := &slog.HandlerOptions{Level: level}
	var handler slog.Handler = slog.NewTextHandler(p.Stderr, options)
	if cfg.LogFormat == "json" {
		handler = slog.NewJSONHandler(p.Stderr, options)
	}
	p.Stderr = timeoutWriter{p.Stderr}
	log, flush = embedded.QueueLog(handler)
	return log, level, flush
}

// exitWriteTimeout is how long the process waits to write its final error to stderr.
const exitWriteTimeout = 500 * time.Millisecond

// timeoutWriter abandons a write after exitWriteTimeout. The blocked goroutine is leaked, which is harmless because
// the process is about to exit.
type timeoutWriter struct{ to io.Writer }

func (w timeoutWriter) Write(b []byte) (int, error) {
	text := bytes.Clone(b)
	written := make(chan error, 1)
	go func() {
		_, err := w.to.Write(text)
		written <- err
	}()
	select {
	case err := <-written:
		return len(b), err
	case <-time.After(exitWriteTimeout):
		return 0, os.ErrDeadlineExceeded
	}
}
