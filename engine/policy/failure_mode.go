package policy

import (
	"github.com/stint-dev/stint/engine/limit"
)

// FailMode says how a request is answered when no decision can be made.
type FailMode uint8

// The numbers are stored in files: never renumber.
const (
	FailDefault FailMode = 0 // the policy uses the server's --fail setting
	FailError   FailMode = 1 // reply with an error
	FailOpen    FailMode = 2 // allow the request
	FailClosed  FailMode = 3 // deny the request, with a wait of one second
	FailLocal   FailMode = 4 // enforce this process's share of the limit, in local memory
)

// FailModes are the modes that can be chosen.
var FailModes = [...]FailMode{FailError, FailOpen, FailClosed, FailLocal}

var failModeNames = [...]string{"default", "error", "open", "closed", "local"}

// String returns the mode's name, as written in POLICY SET. It returns "default" for FailDefault, which is selected
// by omitting the FAIL option.
func (m FailMode) String() string { return enumName(failModeNames[:], int(m)) }

// Result returns the fallback result of FailOpen or FailClosed. The parameter most is the policy's limit, or 0 if
// that is unknown.
func (m FailMode) Result(most, cost int64, how limit.Mode) limit.Result {
	switch {
	case m == FailClosed:
		return limit.Result{Limit: most, WaitMs: 1000}
	case how != limit.AtMost:
		return limit.Result{Limit: most, Allowed: 1}
	case most > 0:
		cost = min(cost, most)
	}
	return limit.Result{Limit: most, Allowed: cost}
}

// ParseFailMode parses the name of one of FailModes, ignoring case.
func ParseFailMode(word []byte) (m FailMode, ok bool) {
	for _, m := range FailModes {
		if matchesKeyword(word, m.String()) {
			return m, true
		}
	}
	return FailDefault, false
}
