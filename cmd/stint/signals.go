package main

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/stint-dev/stint/cmd/stint/internal/cli"
)

// shutdownTimeout is how long a shutdown may take before the process exits anyway. It is just below a service
// manager's kill timeout of 10 s.
const shutdownTimeout = 9500 * time.Millisecond

// reloadWaitTimeout is how long a shutdown waits for a reload in progress.
const reloadWaitTimeout = 500 * time.Millisecond

// signalDebounce is the time within which repeated signals count as one. Supervisors and shells often deliver the
// same stop request twice.
const signalDebounce = 250 * time.Millisecond

// lifetime returns a context that ends with stdin, if --exit-with-stdin is set. A read of stdin cannot be
// interrupted, so its goroutine may last until the process exits.
func (c *serveOptions) lifetime(stdin io.Reader) context.Context {
	if !c.ExitWithStdin {
		return context.Background()
	}
	ctx, cancel := context.WithCancelCause(context.Background())
	go func() {
		_, _ = io.Copy(io.Discard, stdin) // an error ends the input too
		cancel(errors.New("standard input is closed"))
	}()
	return ctx
}

// watchStopSignals handles SIGINT and SIGTERM. The first signal, or the end of lifetime, cancels stopRequested. A
// second signal during the shutdown delay cancels skipDelay. Further signals are ignored, because they would
// interrupt the final flush. If the shutdown takes longer than shutdownTimeout after the delay, the process exits.
func watchStopSignals(lifetime context.Context, p *cli.Process, log *slog.Logger, delay time.Duration) (stopRequested, skipDelay context.Context) {
	// The handler stays installed until the process exits. Otherwise a late signal would kill the process, and turn
	// a clean shutdown into a failure.
	stopRequested, _ = signal.NotifyContext(lifetime, syscall.SIGINT, syscall.SIGTERM)
	skipDelay, skip := context.WithCancel(context.Background())
	context.AfterFunc(stopRequested, func() {
		over := time.After(delay)
		log.Info("stopping", "reason", context.Cause(stopRequested))
		<-time.After(min(delay, signalDebounce))
		again := make(chan os.Signal, 1)
		if delay > signalDebounce {
			signal.Notify(again, syscall.SIGINT, syscall.SIGTERM)
		}
		select {
		case <-again:
			log.Info("a second signal skips the shutdown delay")
			skip()
		case <-over:
		}
		<-time.After(shutdownTimeout)
		os.Exit(p.Fail(cli.ExitFailure, errors.New("shutdown timed out, exiting now: with --durability interval, changes since the last flush may be lost")))
	})
	return stopRequested, skipDelay
}

// notifySIGHUP catches SIGHUP, which would otherwise kill the process. A buffer of one is enough, because one
// reload covers all pending signals.
func notifySIGHUP() <-chan os.Signal {
	hup := make(chan os.Signal, 1)
	signal.Notify(hup, syscall.SIGHUP)
	return hup
}

// reloadOnSignal starts a goroutine that calls reload for each signal until done is closed. The returned function
// waits up to reloadWaitTimeout for the goroutine to end. The timeout is needed because a reload cannot be
// interrupted while it reads from a hung mount, or from a pipe without a writer.
func reloadOnSignal(hup <-chan os.Signal, done <-chan struct{}, reload func()) (wait func() (ended bool)) {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for {
			select {
			case <-hup:
				reload()
			case <-done:
				return
			}
		}
	}()
	return func() bool {
		select {
		case <-ended:
			return true
		case <-time.After(reloadWaitTimeout):
			return false
		}
	}
}
