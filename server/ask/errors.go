package ask

import (
	"errors"
	"strings"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/command"
	"github.com/stint-dev/stint/server/internal/check"
)

// Error is the reason why nothing was decided, as a command would reply it.
type Error struct {
	Text string
	// Down: the check is valid, but the server cannot decide now.
	Down bool

	// partial says that only some limits are the cause, for lack of memory or of their shard. Nothing was charged, unless
	// partlyCharged says that a shard ran out of memory after others had charged their limits.
	partial, partlyCharged bool
	// notApplied says that the fallback has had the request, and found no denial that outranks this error.
	notApplied bool

	lost bool       // the request was sent, and its outcome is unknown
	code check.Code // empty: the other fields tell it
}

func (e *Error) Error() string { return e.Text }

// Code classifies the error for programs.
func (e *Error) Code() check.Code {
	switch {
	case e.lost:
		return check.CodeOutcomeUnknown
	case e.code != "":
		return e.code
	case e.Down:
		return check.CodeUnavailable
	}
	return check.CodeInvalid
}

// errorCodes are the beginnings of the errors that have a code of their own. Between nodes an error is only its line.
var errorCodes = []struct {
	line string
	code check.Code
}{
	{command.ErrEngine(engine.ErrRepeatCost), check.CodeCostMismatch},
	{command.ErrLeaseCost, check.CodeCostMismatch},
	{command.ErrEngine(engine.ErrSettled), check.CodeAlreadySettled},
	{command.ErrEngine(engine.ErrFinalCost), check.CodeAlreadySettled},
	{command.ErrEngine(engine.ErrLevel), check.CodeNotUpgraded},
	// This package sends only well-formed commands, so these come from a leader or an upstream of an older release.
	{"ERR " + store.CauseUnknownCommand.Reason("").String(), check.CodeNotUpgraded},
	{"ERR unknown command ", check.CodeNotUpgraded},
	{"ERR wrong number of arguments ", check.CodeNotUpgraded},
	{"ERR invalid option ", check.CodeNotUpgraded},
	{"ERR option ID does not work ", check.CodeNotUpgraded},
}

// errCorruptReply needs a node with a bug.
var errCorruptReply = &Error{Text: check.ErrDamaged.Error(), Down: true}

// parseError reads the line of an error reply.
func parseError(line string) *Error {
	e := &Error{Text: strings.TrimPrefix(line, "ERR ")}
	for _, known := range errorCodes {
		if strings.HasPrefix(line, known.line) {
			e.code = known.code
			return e
		}
	}
	word, _, _ := strings.Cut(line, " ")
	e.Down = word != "ERR" && word != "WRONGTYPE"
	e.partial, e.notApplied, e.lost = word == "OOM", word == "CLUSTERDOWN", word == "INDETERMINATE"
	e.partlyCharged = e.partial && strings.HasSuffix(line, check.PartlyCharged)
	return e
}

// convertReaderError converts an error of a check.Reader.
func convertReaderError(err error) *Error {
	if line, ok := errors.AsType[check.ErrorReply](err); ok {
		return parseError(string(line))
	}
	return errCorruptReply
}

// withOutcome returns a copy of the error that says whether the request may have been applied.
func (e *Error) withOutcome(unknown bool) *Error {
	own := *e
	own.lost = unknown
	return &own
}

// orNil keeps a nil *Error from becoming an error that is not nil.
func (e *Error) orNil() error {
	if e == nil {
		return nil
	}
	return e
}

// IsFull reports whether an error of Limits says that memory is lacking. Nothing was charged then, so Enforce may
// follow.
func IsFull(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && strings.HasPrefix(e.Text, "OOM ")
}
