package command

import (
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/server/internal/check"
)

func runRefund(c *Ctx) {
	if !c.Key(c.Args[1]) {
		return
	}
	units := c.parseUnitsArg("units", c.Args[2], 0, limit.MaxUnits)
	if c.takeArgRejected() {
		return
	}
	var terms check.Options
	var buf [4][]byte
	rest, syntaxErr := terms.CutTerms(buf[:0], c.Args[3:], check.OptReceipt)
	if !c.requireValidSyntax(syntaxErr, false) {
		return
	}
	of, ok := c.parseRefundOptions(rest, units)
	if !ok {
		return
	}
	var r limit.Result
	var err error
	if terms.ID == nil {
		r, err = c.Tx.Refund(c.Args[1], units, of)
	} else {
		r, err = c.Tx.RefundOnce(c.Args[1], units, of, terms.ID, terms.TTL.Nanos)
	}
	if err == engine.ErrWrongType {
		c.W.Error(ErrNoRefund)
		return
	}
	noCounter := err == nil && r.Limit == 0
	if noCounter && c.rejectTierInKey(c.Args[1]) {
		return
	}
	c.writeDecision(r, err)
}

// parseRefundOptions parses AGE and OF, which describe the request being refunded. On failure it writes the error
// reply.
func (c *Ctx) parseRefundOptions(args [][]byte, units int64) (of limit.Taken, ok bool) {
	if len(args) == 0 {
		return of, true
	}
	if !EqualFold(args[0], "AGE") {
		c.W.Error(ErrOption(args[0], "AGE or ID"))
		return of, false
	}
	if len(args) > 2 && !EqualFold(args[2], "OF") {
		c.W.Error(ErrOption(args[2], "OF or ID"))
		return of, false
	}
	if len(args) != 2 && len(args) != 4 {
		c.W.Error(ErrArity(c.cmd))
		return of, false
	}
	of = limit.Taken{Age: c.parsePeriodArg("age", args[1]), Units: units}
	if len(args) == 4 {
		of.Units = c.parseUnitsArg("taken", args[3], 0, limit.MaxUnits)
	}
	return of, !c.takeArgRejected()
}
