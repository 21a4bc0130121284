package command

import (
	"strconv"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/input"
)

// This file reads the arguments of commands on limits, and replies what is wrong with them.

// refuse replies that an argument is wrong. Only the first wrong argument gets a reply.
func (c *Ctx) refuse(what string, arg []byte, want string) {
	if !c.wrong {
		c.wrong = true
		c.W.Error(ErrInvalid(what, arg, want))
	}
}

// refused reports whether an argument was refused since the last call. Then the command already has its
// reply.
func (c *Ctx) refused() bool {
	wrong := c.wrong
	c.wrong = false
	return wrong
}

// units is number for the capacity, limit or cost of a check, which may end in ".0".
func (c *Ctx) units(what string, arg []byte, least, most int64) int64 {
	n, ok := input.Units(arg)
	if !ok || n < least || n > most {
		c.refuse(what, arg, wantNumber(least, most))
	}
	return n
}

// number reads a whole number. Ask refused before using it.
func (c *Ctx) number(what string, arg []byte, least, most int64) int64 {
	n, ok := limit.ParseUnits(arg)
	if !ok || n < least || n > most {
		c.refuse(what, arg, wantNumber(least, most))
	}
	return n
}

func wantNumber(least, most int64) string {
	return "a whole number from " + strconv.FormatInt(least, 10) + " to " + strconv.FormatInt(most, 10)
}

// period reads a time, ns. Ask refused before using it.
func (c *Ctx) period(what string, arg []byte) int64 {
	ns, ok := input.Period(arg)
	if !ok {
		c.refuse(what, arg, policy.WantPeriod(arg))
	}
	return ns
}

// parseOptions reads an optional cost and the known options. It replies errors itself.
func (c *Ctx) parseOptions(o *check.Options, args [][]byte, known check.Option) bool {
	return c.accept(o.Parse(args, known), false)
}

// validID checks the id of a lease or a request. It replies errors itself.
func (c *Ctx) validID(id []byte, lease bool) bool { return c.accept(check.ValidateID(id), lease) }

// accept reports whether there is no error, and otherwise replies it. lease says that an ID is that of a lease.
func (c *Ctx) accept(err *check.SyntaxError, lease bool) bool {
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
