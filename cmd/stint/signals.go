package main

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/stint-dev/stint/cmd/stint/internal/cli"
)

// shutdownTimeout ends a stop that hangs, because service managers kill after 10 s.
const shutdownTimeout = 9500 * time.Millisecond

// reloadWaitTimeout is how long a stop waits for a reload.
const reloadWaitTimeout = 500 * time.Millisecond

// signalDebounce is the time within which signals count as one: supervisors and shells often deliver one wish twice.
const signalDebounce = 250 * time.Millisecond

// watchStopSignals returns a context that ends with the first SIGINT or SIGTERM, and one that ends with a second one during
// the shutdown delay. Other repeats change nothing: what they would cut short is the last flush. A stop that takes
// longer than shutdownTimeout after the delay ends the process.
func watchStopSignals(p *cli.Process, log *slog.Logger, delay time.Duration) (stopRequested, skipDelay context.Context) {
	// It listens until the process ends: the default effect of a signal would make a
	// failure of a clean stop.
	stopRequested, _ = signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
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
		os.Exit(p.Fail(cli.ExitFailure, errors.New("ended at once because the stop took too long: what was decided since the last flush is lost")))
	})
	return stopRequested, skipDelay
}

// notifySIGHUP catches SIGHUP, which would end the process. The channel holds one: more ask for nothing else.
func notifySIGHUP() <-chan os.Signal {
	hup := make(chan os.Signal, 1)
	signal.Notify(hup, syscall.SIGHUP)
	return hup
}

// reloadOnSignal calls reload for each signal until done is closed. The function that it returns waits for that, but not for
// long: nothing can end a read from a hung mount, or from a pipe without a writer.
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
