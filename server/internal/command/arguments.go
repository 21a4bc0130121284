package command

import (
	"strconv"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/internal/check"
)

// This file parses the arguments of limiter commands, and writes the error replies for invalid ones.

// rejectArg writes an error reply for an invalid argument, unless an earlier argument was already rejected.
func (c *Ctx) rejectArg(what string, arg []byte, want string) {
	if !c.argRejected {
		c.argRejected = true
		c.W.Error(ErrInvalid(what, arg, want))
	}
}

// takeArgRejected reports whether an argument was rejected since the last call, and clears the flag. If it returns
// true, the error reply has already been written.
func (c *Ctx) takeArgRejected() bool {
	rejected := c.argRejected
	c.argRejected = false
	return rejected
}

// parseUnitsArg is like parseIntArg, but parses a capacity, limit or cost, which may be written as 5.0 or 1e+06.
func (c *Ctx) parseUnitsArg(what string, arg []byte, minValue, maxValue int64) int64 {
	n, ok := input.Units(arg)
	if !ok || n < minValue || n > maxValue {
		c.rejectArg(what, arg, describeIntRange(minValue, maxValue))
	}
	return n
}

// parseIntArg parses an integer from minValue to maxValue. Check takeArgRejected before using the result.
func (c *Ctx) parseIntArg(what string, arg []byte, minValue, maxValue int64) int64 {
	n, ok := limit.ParseUnits(arg)
	if !ok || n < minValue || n > maxValue {
		c.rejectArg(what, arg, describeIntRange(minValue, maxValue))
	}
	return n
}

func describeIntRange(minValue, maxValue int64) string {
	return "a whole number from " + strconv.FormatInt(minValue, 10) + " to " + strconv.FormatInt(maxValue, 10)
}

// parsePeriodArg parses a duration into ns. Check takeArgRejected before using the result.
func (c *Ctx) parsePeriodArg(what string, arg []byte) int64 {
	ns, ok := input.Period(arg)
	if !ok {
		c.rejectArg(what, arg, policy.WantPeriod(arg))
	}
	return ns
}

// parseOptions reads an optional cost and the known options. On failure it writes the error reply.
func (c *Ctx) parseOptions(o *check.Options, args [][]byte, known check.Option) bool {
	return c.requireValidSyntax(o.Parse(args, known), false)
}

// validateID reports whether a lease ID or request ID is valid. If not, it writes the error reply.
func (c *Ctx) validateID(id []byte, lease bool) bool {
	return c.requireValidSyntax(check.ValidateID(id), lease)
}

// requireValidSyntax reports whether err is nil. If not, it writes the error reply. If lease is true, the message
// calls an invalid ID a lease ID.
func (c *Ctx) requireValidSyntax(err *check.SyntaxError, lease bool) bool {
	switch {
	case err == nil:
		return true
	case err.Usage:
		c.WrongArity()
	default:
		c.W.Error(err.Line(lease))
	}
	return false
}
