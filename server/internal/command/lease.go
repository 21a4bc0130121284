package command

import (
	"crypto/rand"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/server/internal/check"
)

// leaseCommands implement concurrency limits.
var leaseCommands = []Command{
	{
		Name: "acquire", Group: "limits", Since: "0.1.0", Arity: -4,
		Flags: Write | DenyOOM | Fast, FirstKey: 1, LastKey: 1, Step: 1,
		Syntax:   "key limit ttl [cost] [ID id]",
		Summary:  "Takes a lease under a concurrency limit, or renews the lease that has this ID",
		Reply:    decisionReply + " lease",
		Policies: noPolicies, Run: runAcquire,
		Traits: Traits{Access: AccessReadWrite},
	},
	{
		Name: "renew", Group: "limits", Since: "0.1.0", Arity: 4,
		Flags: Write | Fast, FirstKey: 1, LastKey: 1, Step: 1,
		Syntax:  "key id ttl",
		Summary: "Extends a lease until ttl from now",
		Traits:  Traits{Access: AccessReadWrite},
		Run:     runRenew,
	},
	{
		Name: "release", Group: "limits", Since: "0.1.0", Arity: 3,
		Flags: Write | Fast, FirstKey: 1, LastKey: 1, Step: 1,
		Syntax:  "key id",
		Summary: "Ends a lease",
		Traits:  Traits{Access: AccessReadWrite},
		Run:     runRelease,
	},
}

func runAcquire(c *Ctx) {
	if !c.Key(c.Args[1]) {
		return
	}
	l := limit.LeaseLimit{Limit: c.parseUnitsArg("limit", c.Args[2], 1, limit.MaxUnits), TTL: c.parsePeriodArg("ttl", c.Args[3])}
	if c.takeArgRejected() {
		return
	}
	var o check.Options
	var buf [2][]byte
	args, syntaxErr := o.CutTerms(buf[:0], c.Args[4:], check.OptID)
	if !c.requireValidSyntax(syntaxErr, true) {
		return
	}
	cost, id := int64(1), o.ID
	switch len(args) {
	case 0:
	case 1:
		cost = c.parseUnitsArg("cost", args[0], 0, limit.MaxUnits)
		if c.takeArgRejected() {
			return
		}
	default:
		c.W.Error(ErrOption(args[1], "ID"))
		return
	}
	if id == nil {
		id = newLeaseID()
	}
	var r limit.Result
	var err error
	if o.ID != nil && c.Tx != nil { // a lease with a client-supplied ID may already have been settled
		o.Cost = cost
		r, err = c.decideInlineLimit(limit.KindLeases, l.Params(), &o)
	} else {
		r, err = c.decider.Acquire(c.Args[1], l, cost, limit.Consume, id)
	}
	if err != nil {
		c.W.Error(ErrEngine(err))
		return
	}
	c.W.Ints5And(1, r.Allowed, r.Limit, r.Remaining, r.WaitMs, r.ResetMs)
	if holdsLease(&r, cost) {
		c.W.Bulk(id)
	} else {
		c.W.Null()
	}
}

// newLeaseID returns an unguessable lease ID: 26 random base32 characters.
func newLeaseID() []byte { return []byte(rand.Text()) }

// holdsLease reports whether the decision r granted a lease. A request that a failure mode allowed without a
// decision holds no lease, which shows as a ResetMs of 0.
func holdsLease(r *limit.Result, cost int64) bool { return r.Allowed > 0 && cost > 0 && r.ResetMs > 0 }

func runRenew(c *Ctx) {
	if !c.Key(c.Args[1]) || !c.validateID(c.Args[2], true) {
		return
	}
	if ttl := c.parsePeriodArg("ttl", c.Args[3]); !c.takeArgRejected() {
		c.writeLeaseFound(c.Tx.Renew(c.Args[1], c.Args[2], ttl))
	}
}

func runRelease(c *Ctx) {
	if c.Key(c.Args[1]) && c.validateID(c.Args[2], true) {
		c.writeLeaseFound(c.Tx.Release(c.Args[1], c.Args[2]))
	}
}

// writeLeaseFound writes the reply to RENEW or RELEASE.
func (c *Ctx) writeLeaseFound(ok bool, err error) {
	if !ok && err == nil && c.rejectTierInKey(c.Args[1]) {
		return
	}
	c.writeBoolOrError(ok, err)
}

// writeBoolOrError writes an error reply if err is not nil, and otherwise ok as 1 or 0.
func (c *Ctx) writeBoolOrError(ok bool, err error) {
	switch {
	case err != nil:
		c.W.Error(ErrEngine(err))
	case ok:
		c.W.Int(1)
	default:
		c.W.Int(0)
	}
}
