package check

import (
	"strconv"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// SyntaxError is an error in a command's args that can be detected without looking up any policy.
type SyntaxError struct {
	// Limit is the index of the invalid limit. It is −1 for an option of the whole check. For invalid args after
	// the last limit, it is len(Check.Limits). An unknown policy at or before this index is reported instead of the
	// syntax error.
	Limit int
	// Usage is set if the args do not match the command's syntax. The error text must then come from the command
	// table.
	Usage bool

	line      string
	leaseLine string // used instead of line if the ID is a lease ID
}

// Line returns the text of the error reply. lease is true if the limit has a concurrency policy.
func (e *SyntaxError) Line(lease bool) string {
	if lease && e.leaseLine != "" {
		return e.leaseLine
	}
	return e.line
}

// Error replies that package command also uses.
const (
	ErrSyntax         = "ERR syntax error"
	ErrLeaseIDMissing = "ERR ID must be followed by the id of a lease"
)

const errTTLWithoutID = "ERR TTL says how long the receipt of a request lives, which needs an ID: write ID and the request's id before it"

var wantCost = "a whole number from 0 to " + strconv.FormatInt(limit.MaxUnits, 10)

// ErrInvalid returns the error reply for an invalid argument. what is the argument's name, and want describes the
// valid values.
func ErrInvalid(what string, arg []byte, want string) string {
	return "ERR invalid " + what + " " + policy.Quote(arg) + ": want " + want
}

// ErrOptionTwice is the error reply for an option that is given more than once.
func ErrOptionTwice(option string) string { return "ERR option " + option + " is given twice" }

// ErrOptionsExclude is the error reply for two options that exclude each other.
func ErrOptionsExclude(a, b string) string {
	return "ERR options " + a + " and " + b + " cannot be used together"
}

func syntaxError(line string) *SyntaxError { return &SyntaxError{line: line} }

func invalidArgError(what string, arg []byte, want string) *SyntaxError {
	return syntaxError(ErrInvalid(what, arg, want))
}

func duplicateOptionError(opt Option) *SyntaxError { return syntaxError(ErrOptionTwice(opt.String())) }

func missingIDError() *SyntaxError {
	return &SyntaxError{line: "ERR ID must be followed by the id of the request", leaseLine: ErrLeaseIDMissing}
}
