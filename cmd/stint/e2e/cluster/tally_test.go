//go:build unix

package cluster

import (
	"fmt"
	"math"
	"slices"

	"github.com/anishathalye/porcupine"
)

// access is an operation on a value, with its result.
type access struct {
	verb    accessVerb
	unknown bool  // it may take effect at any time after its call, or never
	n       int64 // what it has written, or was replied
	left    int64 // ms until the window ends; 0: the reply does not say

	// A count with an ID is sent again if its leader is lost. It adds once, and its reply shows the sum at that or any later
	// time. checkTally makes two operations of it, which the client's bit connects.
	resendable bool
	bit        uint64
}

type accessVerb string

const (
	counts accessVerb = "count"
	writes accessVerb = "write"
	reads  accessVerb = "read"

	adds  accessVerb = "add"  // the first half of a resendable count
	shows accessVerb = "show" // the second
)

func (a access) String() string {
	switch {
	case a.unknown:
		return fmt.Sprintf("%s %d, outcome unknown", a.verb, a.n)
	case a.left != 0:
		return fmt.Sprintf("%s → %d, %d ms before the window ends", a.verb, a.n, a.left)
	}
	return fmt.Sprintf("%s → %d", a.verb, a.n)
}

// tally is the state of a counter or a register.
type tally struct {
	n       int64
	pending int64 // counts of unknown outcome that no reply has shown yet
	left    int64 // as in access, of the last count

	added uint64 // a bit for each client that is between the halves of a resendable count
}

// step is the model. Counts of unknown outcome are all alike, so each only makes room for one more from its call on.
// That is exact, and unlike trying their orders it takes no time.
func (s tally) step(a access) (bool, tally) {
	switch {
	case a.verb == writes:
		return true, tally{n: a.n}
	case a.unknown:
		s.pending++
		return true, s
	case a.verb == adds:
		return s.added&a.bit == 0, tally{s.n + 1, s.pending, s.left, s.added | a.bit}
	case a.verb == shows && s.added&a.bit == 0:
		return false, s
	}
	shown := a.n - s.n
	if a.verb == counts {
		shown--
	}
	if shown < 0 || shown > s.pending || (s.left != 0 && a.left > s.left) {
		return false, s
	}
	return true, tally{a.n, s.pending - shown, a.left, s.added &^ a.bit}
}

var tallyModel = porcupine.Model{
	Init: func() any { return tally{} },
	Step: func(s, in, _ any) (bool, any) { return s.(tally).step(in.(access)) },
}

// checkTally searches for an order of the operations on one value, whose inputs are accesses.
func checkTally(ops []porcupine.Operation) porcupine.CheckResult {
	var all []porcupine.Operation
	for _, op := range ops {
		switch a := op.Input.(access); {
		case !a.unknown && a.resendable:
			op.Input = access{verb: adds, bit: 1 << op.ClientId}
			all = append(all, op)
			op.Input = access{verb: shows, n: a.n, bit: 1 << op.ClientId}
		case !a.unknown:
		case a.verb == counts:
			op.Return = op.Call
		case a.verb == writes && slices.ContainsFunc(ops, func(o porcupine.Operation) bool { return o.Input == access{verb: reads, n: a.n} }):
			op.Return = math.MaxInt64
		default: // nobody has seen it
			continue
		}
		all = append(all, op)
	}
	verdict, _ := search(tallyModel, all)
	return verdict
}
