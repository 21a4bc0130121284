package ask

import (
	"strings"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/command"
	"github.com/stint-dev/stint/server/internal/checkerr"
)

// Error is the reason why nothing was decided, as a command would reply it.
type Error struct {
	Text string
	// Down: the question is valid, but the server cannot decide now.
	Down bool

	lost bool          // the request was sent, and its outcome is unknown
	code checkerr.Code // empty: the other fields tell it
}

func (e *Error) Error() string { return e.Text }

// Code classifies the error for programs.
func (e *Error) Code() checkerr.Code {
	switch {
	case e.lost:
		return checkerr.OutcomeUnknown
	case e.code != "":
		return e.code
	case e.Down:
		return checkerr.Unavailable
	}
	return checkerr.Invalid
}

// refusals are the beginnings of the errors that have a code of their own. Between nodes an error is only its line.
var refusals = []struct {
	line string
	code checkerr.Code
}{
	{command.ErrEngine(engine.ErrRepeatCost), checkerr.CostMismatch},
	{command.ErrLeaseCost, checkerr.CostMismatch},
	{command.ErrEngine(engine.ErrSettled), checkerr.AlreadySettled},
	{command.ErrEngine(engine.ErrFinalCost), checkerr.AlreadySettled},
	{command.ErrEngine(engine.ErrLevel), checkerr.NotUpgraded},
	// This package sends only well-formed commands, so these come from a leader or an upstream of an older release.
	{"ERR " + store.CauseUnknownCommand.Reason("").String(), checkerr.NotUpgraded},
	{"ERR unknown command ", checkerr.NotUpgraded},
	{"ERR wrong number of arguments ", checkerr.NotUpgraded},
	{"ERR invalid option ", checkerr.NotUpgraded},
	{"ERR option ID does not work ", checkerr.NotUpgraded},
}

// errorOf reads the line of an error reply.
func errorOf(line []byte) *Error {
	text := string(line)
	for _, r := range refusals {
		if strings.HasPrefix(text, r.line) {
			return &Error{Text: strings.TrimPrefix(text, "ERR "), code: r.code}
		}
	}
	code, _, _ := strings.Cut(text, " ")
	return &Error{Text: strings.TrimPrefix(text, "ERR "), Down: code != "ERR" && code != "WRONGTYPE", lost: code == "INDETERMINATE"}
}
