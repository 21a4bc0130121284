package watch

import (
	"context"
	"errors"
	"log/slog"
)

// Trigger is the cause of a reload. It is used as the prefix of the reload's log messages.
type Trigger string

// Triggers that several packages share. Any other trigger is treated like Signal, as an explicit reload request.
const (
	Signal Trigger = "SIGHUP"
	Change Trigger = "watch"
)

var errChanged = errors.New("the file has changed while it was read")

// Attempt is one call of a Source's Load.
type Attempt struct {
	Trigger Trigger
	Retry   bool // the same content has failed before, and that failure was logged

	unchanged func() bool
}

// Confirm returns an error if the files have changed since the attempt began. Load must call Confirm before
// it applies the files, and return Confirm's error. For the watcher, which tries again, that error does not count
// as a failed reload.
func (a Attempt) Confirm() error {
	if a.unchanged != nil && !a.unchanged() {
		return errChanged
	}
	return nil
}

// Say prefixes a log message with the trigger.
func (a Attempt) Say(message string) string { return string(a.Trigger) + ": " + message }

// Failed logs a reload error, unless the attempt is a retry or was abandoned.
func (a Attempt) Failed(message string, log *slog.Logger, err error, args ...any) {
	if !a.Retry && !a.isAbandoned(err) {
		log.Error(a.Say(message), append(args, "error", err)...)
	}
}

// isAbandoned reports whether the attempt ended for a reason unrelated to the file's validity: a concurrent write,
// or the watcher's shutdown.
func (a Attempt) isAbandoned(err error) bool {
	return a.Trigger == Change && (errors.Is(err, errChanged) || errors.Is(err, context.Canceled))
}
