package ui

import (
	"context"
	"slices"
	"strings"

	"github.com/stint-dev/stint/server/operate"
	"github.com/stint-dev/stint/server/resp"
)

// outcome says what a failed change may have done. The UI says "Not done" only if it is empty.
type outcome string

const (
	outcomePartial outcome = "partial" // a write has succeeded before the failure
	outcomeUnknown outcome = "unknown" // a write may have been applied, or may still be
)

// incompleteError is the error of a change that may have had an effect.
type incompleteError struct {
	error
	outcome outcome
}

func (e incompleteError) Unwrap() error { return e.error }

// outcomeTracker is an operate.Server that notes what the writes of a change have done.
type outcomeTracker struct {
	operate.Server
	outcome outcome
}

// Do implements operate.Server.
func (t *outcomeTracker) Do(ctx context.Context, commands ...[]string) ([]resp.Reply, error) {
	replies, err := t.Server.Do(ctx, commands...)
	for i, command := range commands {
		switch {
		case !beginsChange(command), t.outcome == outcomeUnknown:
		case i >= len(replies), replies[i].Kind == '-' && strings.HasPrefix(replies[i].Text, "INDETERMINATE"):
			t.outcome = outcomeUnknown
		case replies[i].Kind != '-':
			t.outcome = outcomePartial
		}
	}
	return replies, err
}

// beginsChange reports whether command is one of the writes that an action can begin with.
func beginsChange(command []string) bool {
	if command[0] == "OVERRIDE" {
		return command[1] == "SET" || command[1] == "DEL"
	}
	return slices.Contains([]string{"DEL", "GRANT", "UNBAN"}, command[0])
}

// annotate adds the outcome to the error of a change.
func (t *outcomeTracker) annotate(err error) error {
	if err == nil || t.outcome == "" {
		return err
	}
	return incompleteError{err, t.outcome}
}
