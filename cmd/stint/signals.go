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

// stopLimit ends a stop that hangs, because service managers kill after 10 s.
const stopLimit = 9500 * time.Millisecond

// stopReload is how long a stop waits for a reload.
const stopReload = 500 * time.Millisecond

// signals returns a context that ends with the first SIGINT or SIGTERM. Repeated ones change
// nothing: supervisors and shells often deliver one wish twice, and what it would cut short
// is the last flush. A stop that takes longer than stopLimit ends the process.
func signals(p *cli.Process, log *slog.Logger) context.Context {
	// It listens until the process ends: the default effect of a signal would make a
	// failure of a clean stop.
	asked, _ := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	context.AfterFunc(asked, func() {
		log.Info("stopping", "reason", context.Cause(asked))
		time.AfterFunc(stopLimit, func() {
			os.Exit(p.Fail(cli.ExitFailure, errors.New("ended at once because the stop took too long: what was decided since the last flush is lost")))
		})
	})
	return asked
}

// hangups catches SIGHUP, which would end the process. The channel holds one: more ask for nothing else.
func hangups() <-chan os.Signal {
	hup := make(chan os.Signal, 1)
	signal.Notify(hup, syscall.SIGHUP)
	return hup
}

// reloadOn calls reload for each signal until done is closed. The function that it returns waits for that, but not for
// long: nothing can end a read from a hung mount, or from a pipe without a writer.
func reloadOn(hup <-chan os.Signal, done <-chan struct{}, reload func()) (wait func() (ended bool)) {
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
		case <-time.After(stopReload):
			return false
		}
	}
}
