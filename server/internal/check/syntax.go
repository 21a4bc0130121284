package check

import (
	"strconv"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// SyntaxError is a mistake in the words of a command that shows without knowing any policy.
type SyntaxError struct {
	// Limit is the index of the limit with the mistake. It is −1 for an option of the whole check, and the number of
	// limits for what follows the last. A command reports an unknown policy up to this limit first.
	Limit int
	// Usage says that the words do not have the command's form. Only the command table can write that error.
	Usage bool

	line      string
	leaseLine string // replaces line if the ID is that of a lease
}

// Line returns the error reply. lease says that the limit's policy limits concurrency.
func (e *SyntaxError) Line(lease bool) string {
	if lease && e.leaseLine != "" {
		return e.leaseLine
	}
	return e.line
}

// Error replies that package command shares.
const (
	ErrSyntax         = "ERR syntax error"
	ErrLeaseIDMissing = "ERR ID must be followed by the id of a lease"
)

const errTTLWithoutID = "ERR TTL says how long the receipt of a request lives, which needs an ID: write ID and the request's id before it"

var wantCost = "a whole number from 0 to " + strconv.FormatInt(limit.MaxUnits, 10)

// ErrInvalid is the error reply for a wrong argument. what names it, and want says what is allowed.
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
