package rpc

import (
	"errors"
	"fmt"

	"github.com/stint-dev/stint/engine/store"
)

// Error is an operator-facing error, with flags that say whether a retry is safe. Its JSON is part of the node
// protocol.
type Error struct {
	Text    string `json:"text"`
	NoLead  bool   `json:"no_leader,omitempty"`
	Unclear bool   `json:"unknown,omitempty"`
}

func (e *Error) Error() string { return e.Text }

// NotLeader reports that no leader has run the call, so a retry is safe.
func (e *Error) NotLeader() bool { return e.NoLead }

// Unknown reports that the change may have happened, or may still happen.
func (e *Error) Unknown() bool { return e.Unclear }

// These errors have NoLead set, so the call is safe to retry.
var (
	ErrNotReady error = &Error{Text: "this node has not joined a cluster yet", NoLead: true}
	ErrNoLeader error = &Error{Text: "no leader is known: a quorum is unreachable, or an election is in progress", NoLead: true}
	ErrDeposed  error = &Error{Text: store.CauseDeposed.Reason("").String(), NoLead: true}
)

// Errorf formats an Error for a definite rejection, with neither NoLead nor Unclear set.
func Errorf(format string, args ...any) error { return &Error{Text: fmt.Sprintf(format, args...)} }

// ErrorOf returns the *Error in err's chain, or else a new Error with err's text.
func ErrorOf(err error) *Error {
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	return &Error{Text: err.Error()}
}
