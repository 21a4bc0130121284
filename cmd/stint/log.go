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

// openLog makes the logger of a server's process, and its level, which CONFIG SET changes. From here on, neither a
// stalled nor a closed standard error can stop the process or keep it from ending. Call flush before the exit.
func openLog(p *cli.Process, cfg *serveOptions) (log *slog.Logger, level *slog.LevelVar, flush func()) {
	// Go ends a process that writes to a closed standard error, and systemd takes that signal for a clean exit.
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

// exitWriteTimeout bounds the write of the error with which the process ends.
const exitWriteTimeout = 500 * time.Millisecond

// timeoutWriter abandons a write that hangs. The process is about to exit, which ends the goroutine.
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
