package watch

import (
	"context"
	"errors"
	"log/slog"
)

// Trigger is the cause of a reload. Its log messages begin with it.
type Trigger string

// The triggers that several packages know. Any other counts as a request, like Signal.
const (
	Signal Trigger = "SIGHUP"
	Change Trigger = "watch"
)

var errChanged = errors.New("the file has changed while it was read")

// Attempt is one call of a Source's Load.
type Attempt struct {
	Trigger Trigger
	Retry   bool // the same content has failed before, and the log has said so

	unchanged func() bool
}

// Confirm is for Load to call between reading and using what it has read. It fails if the files are no longer those
// that the watcher has found stable and complete. Load then returns that error, which is not a failure.
func (a Attempt) Confirm() error {
	if a.unchanged != nil && !a.unchanged() {
		return errChanged
	}
	return nil
}

// Say returns a log message that names the trigger.
func (a Attempt) Say(message string) string { return string(a.Trigger) + ": " + message }

// Failed logs an error, unless it is no news.
func (a Attempt) Failed(message string, log *slog.Logger, err error, args ...any) {
	if !a.Retry && !a.isAbandoned(err) {
		log.Error(a.Say(message), append(args, "error", err)...)
	}
}

// isAbandoned reports whether err says nothing about the file: a writer has come between, or the watcher is stopping.
func (a Attempt) isAbandoned(err error) bool {
	return a.Trigger == Change && (errors.Is(err, errChanged) || errors.Is(err, context.Canceled))
}
