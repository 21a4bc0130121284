package command

import (
	"bytes"
	"cmp"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// A request with an ID leaves a receipt: a retry is not charged again, and SETTLE sets the final cost.
var receiptCommands = []Command{{
	Name: "settle", Group: "limits", Since: "0.4.0", Arity: -(1 + settleEntryArgs),
	Flags: Write | DenyOOM | Fast, FirstKey: 1, LastKey: -settleEntryArgs, Step: settleEntryArgs,
	Syntax:  "key id cost [key id cost ...] [REPORT]",
	Summary: "Replaces the estimated cost of a request that has an ID with its final cost",
	Traits:  Traits{Access: AccessReadWrite, Route: BySettle},
	Run:     runSettle,
}}

const settleEntryArgs = 3 // arguments per entry: key, ID and cost

// IsReport reports whether a command is a SETTLE with the option REPORT. The number of arguments tells the option
// from a cost.
func IsReport(cmd *Command, args [][]byte) bool {
	return len(args)%settleEntryArgs == 2 && cmd.Name == "settle" && EqualFold(args[len(args)-1], "REPORT")
}

// settlement holds the parsed entries of a SETTLE. The costs of entries with the same key and ID are summed, as in
// LIMITALL.
type settlement struct {
	n      int
	report bool             // the costs are reports, not final costs
	first  [MaxLimits]uint8 // first[i] is the index of the first entry with the same key and ID as entry i
	costs  [MaxLimits]int64 // summed costs, indexed by first[i]
}

// parseArgs parses the entries of a SETTLE. On failure it writes the error reply.
func (s *settlement) parseArgs(c *Ctx) bool {
	args := c.Args[1:]
	s.report = IsReport(c.cmd, c.Args)
	if s.report {
		args = args[:len(args)-1]
	}
	s.n = len(args) / settleEntryArgs
	switch {
	case len(args)%settleEntryArgs != 0:
		c.W.Error(ErrArity(c.cmd))
		return false
	case s.n > MaxLimits:
		c.W.Error("ERR too many requests in one SETTLE: the maximum is 64")
		return false
	}
	for i := range s.n {
		key, id, costArg := args[i*settleEntryArgs], args[i*settleEntryArgs+1], args[i*settleEntryArgs+2]
		if !c.Key(key) || !c.validateID(id, false) {
			return false
		}
		at := 0
		for !bytes.Equal(args[at*settleEntryArgs], key) || !bytes.Equal(args[at*settleEntryArgs+1], id) {
			at++
		}
		s.first[i] = uint8(at)
		s.costs[at] += c.parseUnitsArg("cost", costArg, 0, limit.MaxUnits-s.costs[at])
		if c.takeArgRejected() {
			return false
		}
	}
	return true
}

// runSettle settles every entry that it can, even if another entry fails. Settling is idempotent, so the command
// can be retried.
func runSettle(c *Ctx) {
	var s settlement
	if !s.parseArgs(c) {
		return
	}
	var known [MaxLimits]uint8
	errLine := ""
	for i := range s.n {
		if int(s.first[i]) != i {
			continue
		}
		key, id := c.Args[1+i*settleEntryArgs], c.Args[2+i*settleEntryArgs]
		if s.report {
			if engine.ReportsOf(c.Tx).Store(key, id, s.costs[i]) {
				known[i] = 1
			}
			continue
		}
		if ok, err := c.Tx.Settle(key, id, s.costs[i]); ok {
			known[i] = 1
		} else if err == nil {
			errLine = cmp.Or(errLine, c.tierInKeyError(key))
			engine.UnrecordedOf(c.Tx).TallyLate(key, id, s.costs[i])
		} else if errLine == "" {
			errLine = ErrEngine(err) + " (key " + policy.Quote(key) + ", id " + policy.Quote(id) + ")"
		}
	}
	if errLine != "" {
		c.W.Error(errLine)
		return
	}
	if s.n > 1 {
		c.W.Array(s.n)
	}
	for _, first := range s.first[:s.n] {
		c.W.Int(int64(known[first]))
	}
}
