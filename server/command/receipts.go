package command

import (
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/check"
)

// The terms of a request are its ID, TTL and MAXWAIT.

// decideWithIDOrMaxWait sets the decision of a request that has terms. inline says that the command spells out the limit as
// THROTTLE does. Without the store it leaves no receipt.
func (c *Ctx) decideWithIDOrMaxWait(r *engine.Request, m limit.Mode, inline bool) error {
	madeLeaseID := r.Policy.Kind == limit.KindLeases && r.TTL == 0 // nobody can have settled it
	switch {
	case c.Tx == nil || madeLeaseID:
		return c.decideWithoutReceipt(r, m)
	case inline:
		return c.Tx.DecideInline(r, m)
	}
	return c.Tx.Decide(r, m)
}

// decideWithoutReceipt is Decider.Limit with the terms that need no store. Of a Decider's methods only LimitAll knows a
// maximum wait, and it must be known before the share of failure mode local is charged.
func (c *Ctx) decideWithoutReceipt(r *engine.Request, m limit.Mode) (err error) {
	if r.MaxWait != 0 && m == limit.Consume {
		n := c.scratch()
		n.requests = append(n.requests[:0], engine.Request{Policy: r.Policy, Key: r.Key, Cost: r.Cost, ID: r.ID, MaxWait: r.MaxWait})
		_, err = c.decider.LimitAll(n.requests)
		r.Decision = n.requests[0].Decision
		return err
	}
	r.Decision, err = c.decider.Limit(r.Policy, r.Key, r.Cost, m, r.ID)
	if late := r.WaitMs - max(r.MaxWait, 0)/1_000_000; r.MaxWait != 0 && r.Allowed > 0 && late > 0 { // PEEK
		r.Allowed, r.WaitMs, r.Reason = 0, late, engine.ReasonQuota
	}
	return err
}

// runIfIDOrMaxWait runs THROTTLE, LEAK or WINDOW if it has terms that can be kept now, and reports whether it has.
func (c *Ctx) runIfIDOrMaxWait(kind limit.Kind, l limit.Params, o *check.Options) bool {
	leavesReceipt := o.ID != nil && c.Tx != nil
	if !leavesReceipt && o.MaxWait.Nanos == 0 {
		return false
	}
	r, err := c.decideInlineLimit(kind, l, o)
	if err == engine.ErrWrongType && kind == limit.KindBucket {
		if err = c.convertRedisCellKey(limit.BucketLimitOf(l), o.Mode()); err == nil {
			r, err = c.decideInlineLimit(kind, l, o)
		}
	}
	c.writeDecision(r, err)
	return true
}

// decideInlineLimit is decideWithIDOrMaxWait for a command that spells out its limit.
func (c *Ctx) decideInlineLimit(kind limit.Kind, l limit.Params, o *check.Options) (limit.Result, error) {
	p := &c.scratch().policyCopy
	*p = engine.NewPolicy(policy.Policy{Kind: kind, Limit: l, Scale: 100})
	r := engine.Request{Policy: p, Key: c.Args[1], Cost: o.Cost, ID: o.ID, TTL: o.TTL.Nanos, MaxWait: o.MaxWait.Nanos}
	err := c.decideWithIDOrMaxWait(&r, o.Mode(), true)
	return r.Result, err
}
