package command

import (
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

const errTTLWithoutID = "ERR TTL says how long the receipt of a request lives, which needs an ID: write ID and the request's id before it"

// terms are the options of a request that have a value.
type terms struct {
	id      []byte // nil: none
	ttl     int64  // ns; with an id, never 0
	maxWait int64  // as in engine.Request
}

// given returns the options that the request has.
func (t *terms) given() (o option) {
	if t.id != nil {
		o |= optID
	}
	if t.maxWait != 0 {
		o |= optMaxWait
	}
	return o
}

// withTerms takes those of ID, TTL and MAXWAIT that are known out of the arguments. rest is valid until the next
// command. It replies errors itself.
func (c *Ctx) withTerms(args [][]byte, known option) (rest [][]byte, t terms, ok bool) {
	rest = c.words[:0]
	for seen := option(0); len(args) > 0; args = args[1:] {
		opt := parseOption(args[0]) & known & optTerms
		switch {
		case opt == 0:
			rest = append(rest, args[0])
			continue
		case seen&opt != 0:
			c.W.Error(ErrOptionTwice(opt.word()))
			return nil, t, false
		case len(args) == 1 && opt == optID:
			c.W.Error(missingID(known&optLease != 0))
			return nil, t, false
		case len(args) == 1:
			c.W.Error("ERR " + opt.word() + " must be followed by a period, such as 30s")
			return nil, t, false
		}
		seen, args = seen|opt, args[1:]
		switch {
		case opt == optTTL:
			t.ttl = c.receiptTTL(args[0])
		case opt == optMaxWait:
			t.maxWait = c.maxWait(args[0])
		case !c.validID(args[0], known&optLease != 0):
			return nil, t, false
		default:
			t.id = args[0]
		}
		if c.refused() {
			return nil, t, false
		}
	}
	if t.id == nil && t.ttl != 0 {
		c.W.Error(errTTLWithoutID)
		return nil, t, false
	}
	if t.id != nil && t.ttl == 0 {
		t.ttl = engine.DefaultReceiptTTL
	}
	return rest, t, true
}

// receiptTTL reads how long a receipt lives, ns. Ask refused before using it.
func (c *Ctx) receiptTTL(arg []byte) int64 {
	ns, ok := limit.ParsePeriod(arg)
	if !ok {
		c.refuse("ttl", arg, "a period from 1ms to 24h, like 30s or 10m")
	} else if ns > engine.MaxReceiptTTL {
		c.refuse("ttl", arg, "at most 24h")
	}
	return ns
}

// decideOnTerms decides a request that has terms. inline says that the command spells out the limit as THROTTLE does.
// Without the store it leaves no receipt.
func (c *Ctx) decideOnTerms(p *engine.Policy, key, caller []byte, cost int64, m limit.Mode, t terms, inline bool) (engine.Decision, error) {
	if c.Tx == nil || (p.Kind == limit.KindLeases && t.ttl == 0) { // a lease whose ID the server has made
		return c.limitWithin(p, key, cost, m, t)
	}
	r := engine.Request{Policy: p, Key: key, Cost: cost, ID: t.id, TTL: t.ttl, MaxWait: t.maxWait}
	if len(caller) != len(key) {
		r.Caller = caller
	}
	var err error
	if inline {
		err = c.Tx.DecideInline(&r, m)
	} else {
		err = c.Tx.Decide(&r, m)
	}
	return r.Decision, err
}

// inlineOnTerms runs THROTTLE, LEAK or WINDOW if it has terms that can be kept now, and reports whether it has.
func (c *Ctx) inlineOnTerms(kind limit.Kind, l limit.Params, cost int64, m limit.Mode, t terms) bool {
	if t.given() == 0 || (c.Tx == nil && t.maxWait == 0) {
		return false
	}
	r, err := c.decideInline(kind, l, cost, m, t)
	if err == engine.ErrWrongType && kind == limit.KindBucket {
		if err = c.adoptCell(limit.BucketLimitOf(l), m); err == nil {
			r, err = c.decideInline(kind, l, cost, m, t)
		}
	}
	c.decision(r, err)
	return true
}

// decideInline is decideOnTerms for a command that spells out its limit.
func (c *Ctx) decideInline(kind limit.Kind, l limit.Params, cost int64, m limit.Mode, t terms) (limit.Result, error) {
	p := &c.names().from
	*p = engine.NewPolicy(policy.Policy{Kind: kind, Limit: l, Scale: 100})
	d, err := c.decideOnTerms(p, c.Args[1], c.Args[1], cost, m, t, true)
	return d.Result, err
}
