package command

import (
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/input"
)

// MAXWAIT denies a request that a leaky bucket would delay for longer. Other algorithms delay nothing, so a policy of
// theirs accepts it: an error would turn the limit off for callers that fail open, once the policy is edited.

// maxWait reads the period of MAXWAIT for engine.Request. Ask refused before using it.
func (c *Ctx) maxWait(arg []byte) int64 {
	ns, ok := input.MaxWait(arg)
	if !ok {
		c.refuse("maximum wait", arg, policy.WantPeriod(arg))
	}
	return ns
}

// limitWithin is Decider.Limit with the terms that need no store. Of a Decider's methods only LimitAll knows a maximum
// wait, and it must be known before the share of failure mode local is charged.
func (c *Ctx) limitWithin(p *engine.Policy, key []byte, cost int64, m limit.Mode, t terms) (engine.Decision, error) {
	if t.maxWait != 0 && m == limit.Consume {
		n := c.names()
		n.all = append(n.all[:0], engine.Request{Policy: p, Key: key, Cost: cost, ID: t.id, MaxWait: t.maxWait})
		_, err := c.by.LimitAll(n.all)
		return n.all[0].Decision, err
	}
	d, err := c.by.Limit(p, key, cost, m, t.id)
	if late := d.WaitMs - max(t.maxWait, 0)/1_000_000; t.maxWait != 0 && d.Allowed > 0 && late > 0 { // PEEK
		d.Allowed, d.WaitMs, d.Reason = 0, late, engine.ReasonQuota
	}
	return d, err
}
