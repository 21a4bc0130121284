package policy

import (
	"github.com/stint-dev/stint/engine/limit"
)

// FailMode says how a request is answered when no decision can be made.
type FailMode uint8

// The numbers are stored in files: never renumber.
const (
	FailDefault FailMode = 0 // of a policy: as the server's --fail says
	FailError   FailMode = 1 // with an error
	FailOpen    FailMode = 2 // allowed
	FailClosed  FailMode = 3 // refused, with a wait of a second
	FailLocal   FailMode = 4 // by this process's share of the limit, in its own memory
)

// FailModes are the modes that can be chosen.
var FailModes = [...]FailMode{FailError, FailOpen, FailClosed, FailLocal}

var failModeNames = [...]string{"default", "error", "open", "closed", "local"}

// String is the word of POLICY SET, and "default" for FailDefault, which is
// said by leaving the option out.
func (m FailMode) String() string { return enumName(failModeNames[:], int(m)) }

// Result is the answer of mode open or closed to a request under a limit of most units, 0 if that is unknown.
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

// ParseFailMode reads the word of a mode that can be chosen, in any case.
func ParseFailMode(word []byte) (m FailMode, ok bool) {
	for _, m := range FailModes {
		if matchesKeyword(word, m.String()) {
			return m, true
		}
	}
	return FailDefault, false
}
