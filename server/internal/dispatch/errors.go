package dispatch

import (
	"errors"
	"strings"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/resp"
)

// Error explains why a check was not decided. Text is the message of the command's error reply.
type Error struct {
	Text string
	// Down means that the check is valid, but the server cannot decide it now, as in an outage or with full memory.
	Down bool

	// partial means that only some limits failed, because memory is full or their shard is down. Nothing was
	// charged, unless partlyCharged is set too: then one shard ran out of memory after other shards had charged
	// their limits.
	partial, partlyCharged bool
	// notApplied means that the store did not apply the request. The dispatcher has already tried the failure
	// modes, unless this node is excluded.
	notApplied bool

	outcomeUnknown bool       // the request was sent, and its outcome is unknown
	code           check.Code // if empty, Code derives the code from the other fields
}

func (e *Error) Error() string { return e.Text }

// Code classifies the error for programs.
func (e *Error) Code() check.Code {
	switch {
	case e.outcomeUnknown:
		return check.CodeOutcomeUnknown
	case e.code != "":
		return e.code
	case e.Down:
		return check.CodeUnavailable
	}
	return check.CodeInvalid
}

// errorCodes maps prefixes of error replies to specific codes. Matching text is necessary because errors travel
// between nodes only as text.
var errorCodes = []struct {
	line string
	code check.Code
}{
	{command.ErrEngine(engine.ErrRepeatCost), check.CodeCostMismatch},
	{command.ErrLeaseCost, check.CodeCostMismatch},
	{command.ErrEngine(engine.ErrSettled), check.CodeAlreadySettled},
	{command.ErrEngine(engine.ErrFinalCost), check.CodeAlreadySettled},
	{command.ErrEngine(engine.ErrLevel), check.CodeNotUpgraded},
	// This package sends only well-formed commands, so the following errors come from a leader or an upstream of an
	// older release.
	{"ERR " + store.CauseUnknownCommand.Reason("").String(), check.CodeNotUpgraded},
	{"ERR unknown command ", check.CodeNotUpgraded},
	{"ERR wrong number of arguments ", check.CodeNotUpgraded},
	{"ERR invalid option ", check.CodeNotUpgraded},
}

// errCorruptReply reports an unparsable reply, which only a bug in a node can cause.
var errCorruptReply = &Error{Text: resp.ErrDamaged.Error(), Down: true}

// parseError converts the text of an error reply to an Error.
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
	e.partial, e.notApplied, e.outcomeUnknown = word == "OOM", word == "CLUSTERDOWN", word == "INDETERMINATE"
	e.partlyCharged = e.partial && strings.HasSuffix(line, check.PartlyCharged)
	return e
}

// convertReaderError converts an error of a resp.Cursor.
func convertReaderError(err error) *Error {
	if line, ok := errors.AsType[resp.ErrorReply](err); ok {
		return parseError(string(line))
	}
	return errCorruptReply
}

// withUnknownOutcome returns a copy of e that records whether the request may have been applied.
func (e *Error) withUnknownOutcome(unknown bool) *Error {
	own := *e
	own.outcomeUnknown = unknown
	return &own
}

// orNil converts e to an error, avoiding a non-nil interface that holds a nil pointer.
func (e *Error) orNil() error {
	if e == nil {
		return nil
	}
	return e
}
