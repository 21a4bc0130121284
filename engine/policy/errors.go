package policy

import (
	"bytes"
	"errors"
	"strconv"
	"strings"
)

// ErrDamaged is what the errors of Decode wrap.
var ErrDamaged = errors.New("damaged policy")

// maxShown is how much of an argument an error shows, bytes as escaped.
const maxShown = 64

// Error says what is wrong with words that were to be a policy. Either Text is
// the whole sentence, or What names an argument, Arg is what was given (its
// first 65 bytes, which is more than is shown) and Want is what is allowed.
//
// Functions return *Error and not error: a nil one must not be put into an
// error variable, which would then not be nil.
type Error struct {
	What string
	Arg  []byte
	Want string
	Text string

	// Index is the place in Parse's args of the word that is wrong, −1 where
	// it is the name, or no single one.
	Index int
}

// Error is the sentence: invalid rate '5/x': want N or N/P with P like 30s, m, 1h.
func (e *Error) Error() string {
	if e.Text != "" {
		return e.Text
	}
	return "invalid " + e.What + " " + Quote(e.Arg) + ": want " + e.Want
}

// invalidArgError makes the Error for an argument. It copies what it keeps, as
// arguments lie in buffers that are used again.
func invalidArgError(index int, what string, arg []byte, want string) *Error {
	return &Error{What: what, Arg: bytes.Clone(arg[:min(len(arg), maxShown+1)]), Want: want, Index: index}
}

// What arguments allow.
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

// Quote puts what a client sent between quotes for an error or a log. It is escaped, so that it can neither
// break a line nor be taken for something else. Of more than 64 bytes the rest is left out, which three dots say.
func Quote(arg []byte) string {
	b := []byte{'\''}
	for _, c := range arg {
		esc := string(rune(c))
		switch {
		case c == '\'' || c == '\\':
			esc = `\` + esc
		case c == '\r':
			esc = `\r`
		case c == '\n':
			esc = `\n`
		case c == '\t':
			esc = `\t`
		case c < ' ' || c > '~':
			esc = `\x` + strconv.FormatUint(0x100|uint64(c), 16)[1:]
		}
		if len(b)-1+len(esc) > maxShown {
			return string(b) + "'..."
		}
		b = append(b, esc...)
	}
	return string(b) + "'"
}

// missingArgsError is the error for a word that lacks some of what has to follow it.
func missingArgsError(index int, word string, params []string) *Error {
	last := len(params) - 1
	list := strings.TrimPrefix(strings.Join(params[:last], ", ")+" and "+params[last], " and ")
	return &Error{Text: word + " must be followed by " + list, Index: index}
}
