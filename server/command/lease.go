package command

import (
	"github.com/stint-dev/stint/engine/limit"
)

// leaseCommands limit how much is held at a time.
var leaseCommands = []Command{
	{
		Name: "acquire", Group: "limits", Since: "0.1.0", Arity: -4,
		Flags: Write | DenyOOM | Fast, FirstKey: 1, LastKey: 1, Step: 1,
		Syntax:   "key limit ttl [cost] [ID id]",
		Summary:  "Takes a lease under a concurrency limit, or renews the lease that has this ID",
		Reply:    decisionReply + " lease",
		Policies: noPolicies, Run: acquire,
	},
	{
		Name: "renew", Group: "limits", Since: "0.1.0", Arity: 4,
		Flags: Write | Fast, FirstKey: 1, LastKey: 1, Step: 1,
		Syntax:  "key id ttl",
		Summary: "Extends a lease until ttl from now",
		Run:     renew,
	},
	{
		Name: "release", Group: "limits", Since: "0.1.0", Arity: 3,
		Flags: Write | Fast, FirstKey: 1, LastKey: 1, Step: 1,
		Syntax:  "key id",
		Summary: "Ends a lease",
		Run:     release,
	},
}

func acquire(c *Ctx) {
	if !c.Key(c.Args[1]) {
		return
	}
	l := limit.LeaseLimit{Limit: c.number("limit", c.Args[2], 1, limit.MaxUnits), TTL: c.period("ttl", c.Args[3])}
	if c.refused() {
		return
	}
	args, t, ok := c.withTerms(c.Args[4:], optID|optLease)
	if !ok {
		return
	}
	cost, id := int64(1), t.id
	switch len(args) {
	case 0:
	case 1:
		cost = c.number("cost", args[0], 0, limit.MaxUnits)
		if c.refused() {
			return
		}
	default:
		c.W.Error(ErrOption(args[1], "ID"))
		return
	}
	if id == nil {
		id = newID()
	}
	var r limit.Result
	var err error
	if t.id != nil && c.Tx != nil { // it may have been settled
		r, err = c.decideInline(limit.KindLeases, l.Params(), cost, limit.Consume, t)
	} else {
		r, err = c.by.Acquire(c.Args[1], l, cost, limit.Consume, id)
	}
	if err != nil {
		c.W.Error(ErrEngine(err))
		return
	}
	c.W.Ints5And(1, r.Allowed, r.Limit, r.Remaining, r.WaitMs, r.ResetMs)
	c.lease(id, holds(&r, cost))
}

func renew(c *Ctx) {
	if !c.Key(c.Args[1]) || !c.validID(c.Args[2], true) {
		return
	}
	if ttl := c.period("ttl", c.Args[3]); !c.refused() {
		c.found(c.Tx.Renew(c.Args[1], c.Args[2], ttl))
	}
}

func release(c *Ctx) {
	if c.Key(c.Args[1]) && c.validID(c.Args[2], true) {
		c.found(c.Tx.Release(c.Args[1], c.Args[2]))
	}
}

// found replies 1 or 0.
func (c *Ctx) found(ok bool, err error) {
	switch {
	case err != nil:
		c.W.Error(ErrEngine(err))
	case ok:
		c.W.Int(1)
	default:
		c.W.Int(0)
	}
}
