package policy

import (
	"bytes"
	"errors"
	"strconv"
	"strings"
	"unicode/utf8"
)

// ErrDamaged means that an encoded policy is corrupt. All errors from Decode wrap it.
var ErrDamaged = errors.New("corrupt policy")

// maxShown is the maximum length of an argument in an error message, in bytes after escaping.
const maxShown = 64

// Error describes invalid arguments in a policy definition. If Text is set, it is the whole message. Otherwise What
// names the argument, Arg holds its value, and Want describes the valid values. Arg is cut to 65 bytes, one more
// than the message shows.
//
// The parsing functions return *Error rather than error. Do not assign a nil *Error to an error variable, which
// would then be non-nil.
type Error struct {
	What string
	Arg  []byte
	Want string
	Text string

	// Index is the position of the invalid argument in the args of Parse. It is −1 if the policy's name is
	// invalid, or if no single argument is at fault.
	Index int
}

// Error returns a message such as "invalid rate '5/x': want N or N/P with P like 30s, m, 1h".
func (e *Error) Error() string {
	if e.Text != "" {
		return e.Text
	}
	return "invalid " + e.What + " " + Quote(e.Arg) + ": want " + e.Want
}

// invalidArgError returns the Error for an invalid argument. It copies arg, which points into a reused buffer.
func invalidArgError(index int, what string, arg []byte, want string) *Error {
	return &Error{What: what, Arg: bytes.Clone(arg[:min(len(arg), maxShown+1)]), Want: want, Index: index}
}

// Descriptions of valid arguments, for Error.Want.
const (
	wantName      = "1 to 64 characters of A-Z a-z 0-9 _ . -"
	wantOtherName = "a name other than ID and the algorithms"
	wantUnits     = "a whole number from 1 to 9007199254740991"
	wantQuota     = "a whole number from 0 to 9007199254740991"
	wantLogLimit  = "a whole number from 1 to 1000000 for sliding-log"
	wantRate      = "N or N/P with P like 30s, m, 1h"
	wantPeriod    = "a time like 30s, 15m, 1h or 1d (a plain number is seconds), from 1ms to 73 years"
	wantCalendar  = "day, week, month, year or lifetime"
	wantZone      = "a name of the IANA time zone database, such as Europe/Berlin or UTC"
	wantDay       = "a day of the month from 1 to 31; shorter months use their last day"
	wantUnit      = "requests, content-bytes or concurrent-requests"
	wantFail      = "error, open, closed or local"
	wantJitter    = "a percentage from 0 to 100, without %"
	wantScale     = "a percentage from 1 to 100, without %"
)

// Quote puts client input in single quotes for an error or log message. The input is escaped, so that it cannot
// break the line or pass for other text: printable characters stay, and all other bytes become \xNN. Output beyond
// 64 bytes is truncated and marked with "...".
func Quote(arg []byte) string {
	b := []byte{'\''}
	for len(arg) > 0 {
		c, size := utf8.DecodeRune(arg)
		esc := string(arg[:size])
		switch {
		case c == '\'' || c == '\\':
			esc = `\` + esc
		case c == '\r':
			esc = `\r`
		case c == '\n':
			esc = `\n`
		case c == '\t':
			esc = `\t`
		case !strconv.IsPrint(c), c == utf8.RuneError:
			size = 1 // the character's other bytes are invalid on their own, so they are escaped next
			esc = `\x` + strconv.FormatUint(0x100|uint64(arg[0]), 16)[1:]
		}
		arg = arg[size:]
		if len(b)-1+len(esc) > maxShown {
			return string(b) + "'..."
		}
		b = append(b, esc...)
	}
	return string(b) + "'"
}

// missingArgsError returns the Error for a keyword that is not followed by all of its parameters.
func missingArgsError(index int, word string, params []string) *Error {
	last := len(params) - 1
	list := strings.TrimPrefix(strings.Join(params[:last], ", ")+" and "+params[last], " and ")
	return &Error{Text: word + " must be followed by " + list, Index: index}
}
