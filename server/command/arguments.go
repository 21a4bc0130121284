package command

import (
	"strconv"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/input"
)

// This file reads the arguments of commands on limits, and replies what is wrong with them.

// rejectArg replies that an argument is wrong. Only the first wrong argument gets a reply.
func (c *Ctx) rejectArg(what string, arg []byte, want string) {
	if !c.argRejected {
		c.argRejected = true
		c.W.Error(ErrInvalid(what, arg, want))
	}
}

// takeArgRejected reports whether an argument was refused since the last call. Then the command already has its
// reply.
func (c *Ctx) takeArgRejected() bool {
	rejected := c.argRejected
	c.argRejected = false
	return rejected
}

// parseUnitsArg is number for the capacity, limit or cost of a check, which may end in ".0".
func (c *Ctx) parseUnitsArg(what string, arg []byte, minValue, maxValue int64) int64 {
	n, ok := input.Units(arg)
	if !ok || n < minValue || n > maxValue {
		c.rejectArg(what, arg, describeIntRange(minValue, maxValue))
	}
	return n
}

// parseIntArg reads a whole number. Ask refused before using it.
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

// parsePeriodArg reads a time, ns. Ask refused before using it.
func (c *Ctx) parsePeriodArg(what string, arg []byte) int64 {
	ns, ok := input.Period(arg)
	if !ok {
		c.rejectArg(what, arg, policy.WantPeriod(arg))
	}
	return ns
}

// parseOptions reads an optional cost and the known options. It replies errors itself.
func (c *Ctx) parseOptions(o *check.Options, args [][]byte, known check.Option) bool {
	return c.requireValidSyntax(o.Parse(args, known), false)
}

// validateID checks the id of a lease or a request. It replies errors itself.
func (c *Ctx) validateID(id []byte, lease bool) bool {
	return c.requireValidSyntax(check.ValidateID(id), lease)
}

// requireValidSyntax reports whether there is no error, and otherwise replies it. lease says that an ID is that of a lease.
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
