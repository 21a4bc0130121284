package command

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/check"
)

// enforcedLimit is one limit of ENFORCE.
type enforcedLimit struct {
	engine.Request // without a Policy if there is none of that name
	handling       check.Handling
	fail           policy.FailMode // answers it if the store is available but cannot decide it
	failed         failure
	policyCopy     engine.Policy // Policy may point here
	requestIndex   int           // among the requests that are decided together, or −1
}

// runEnforce runs ENFORCE.
func runEnforce(c *Ctx) {
	parsed, scratch := c.parseCheck(), c.scratch()
	if !c.requireValidSyntax(parsed.Err, false) {
		return
	}
	n := len(parsed.Limits)
	scratch.keyBuf, scratch.n = scratch.keyBuf[:0], 0
	scratch.enforced = slices.Grow(scratch.enforced[:0], n)[:n]
	scratch.rows = slices.Grow(scratch.rows[:0], n)[:n]
	all := scratch.enforced
	defer clear(all)
	for i := range all {
		c.resolveEnforcedLimit(&all[i], parsed, i)
	}
	c.enforceAtomically(all)
	undecided := false
	for i := range all {
		l := &all[i]
		if l.handling != check.Together && l.failed.text == "" {
			c.enforceIndependently(l)
		}
		undecided = undecided || l.failed.text != ""
		scratch.rows[i] = check.Row{Result: l.Result, Reason: c.decisionReason(l.Policy, l.Reason, l.failed.mode), Error: l.failed.text}
		if parsed.UnlessBlocked != nil {
			attributeBlockToAddress(&scratch.rows[i], &parsed.Limits[i], &l.Decision)
		}
	}
	if undecided {
		c.countUnrecordedUsage(parsed, scratch.rows)
	}
	check.WriteEnforceReply(&c.W, scratch.rows)
}

// resolveEnforcedLimit finds the policy and the counter of limit i, and answers it at once if it cannot be decided.
func (c *Ctx) resolveEnforcedLimit(l *enforcedLimit, parsed *check.Check, i int) {
	spec, outage := &parsed.Limits[i], c.fail != policy.FailDefault
	l.handling, l.Cost, l.ID = spec.Handling, spec.Cost, spec.ID
	l.Key = c.scratch().addCounterKey(spec.Policy, spec.Key)
	chosen, shadow := spec.Fail, spec.Handling.InShadow()
	p, errLine := c.findPolicy(spec.Policy, &l.policyCopy)
	if p == nil && c.Tx != nil { // the rule may be of the revision before the one that has dropped its policy
		p = c.retiredPolicy(spec.Policy)
		if p != nil {
			errLine = ""
		}
	}
	if p != nil {
		if spec.CountsUnderRule() {
			errLine = c.useRuleCounter(l, spec.Counter)
		}
		if p.Usual != nil || outage { // a sidecar knows of blocks that its copy of p does not show
			l.policyCopy, p = *p, &l.policyCopy
			p.From, p.UnlessBlocked = spec.From(), parsed.Blockable()
			if c.Tx != nil {
				l.Key = c.Tx.CounterFor(p, l.Key)
			}
		}
		if shadow {
			p = p.InShadow()
		}
		if p.Kind == limit.KindLeases && l.ID == nil {
			errLine = "ERR policy " + policy.Quote(spec.Policy) + " limits concurrency, which needs the id of a lease"
		}
		l.Policy, chosen, shadow = c.withFailureMode(p, i), cmp.Or(chosen, p.Fail), p.Shadow
	}
	l.fail = check.NoRoom.Mode(cmp.Or(chosen, parsed.DefaultFail), shadow)
	if errLine != "" {
		c.recordUnknownPolicy(errLine)
		c.applyFailureMode(l, errLine)
	}
}

// useRuleCounter gives an inline limit the overrides and the counter of its rule. The former key, which has the
// limit's numbers, stays in use while a node of the cluster knows no other. It returns an error's line, or "".
func (c *Ctx) useRuleCounter(l *enforcedLimit, counter []byte) (errLine string) {
	name, _, _ := bytes.Cut(counter, []byte(":"))
	record := c.decider.Policy(name)
	if record == nil && (c.Tx == nil || c.Tx.Level() < policy.RulesLevel) {
		return ""
	}
	if c.Tx != nil && (record == nil || !record.Migrated) {
		if _, err := c.Tx.MoveCounter(l.Key, counter); err != nil {
			return ErrEngine(err)
		}
	}
	l.policyCopy, l.Key = policy.ForRule(l.policyCopy.Policy, record), counter
	l.policyCopy = *c.resolveLimitConflict(&l.policyCopy, counter)
	return ""
}

// applyFailureMode answers a limit by its failure mode.
func (c *Ctx) applyFailureMode(l *enforcedLimit, errLine string) {
	l.failed = failure{l.fail, errLine}
	l.Decision = c.failureModeDecision(l.fail, l.Policy, l.Key, l.Cost, limit.Consume)
}

// enforceAtomically decides the limits that are all or nothing. Those with one counter become one request, with
// the sum of their costs and the lowest of their limits.
func (c *Ctx) enforceAtomically(limits []enforcedLimit) {
	all, closed := c.scratch().requests[:0], false
	for i := range limits {
		l := &limits[i]
		l.requestIndex = -1
		together := l.handling == check.Together
		if !together || l.failed.text != "" {
			closed = closed || (together && l.failed.mode == policy.FailClosed)
			continue
		}
		l.requestIndex = slices.IndexFunc(all, func(r engine.Request) bool { return bytes.Equal(r.Key, l.Key) })
		if l.requestIndex < 0 {
			l.requestIndex, all = len(all), append(all, l.Request)
			continue
		}
		r := &all[l.requestIndex]
		r.Cost += l.Cost
		outageMode := check.HigherMode(r.Policy.Fail, l.Policy.Fail)
		if check.IsLower(&l.Policy.Policy, &r.Policy.Policy) {
			r.Policy, r.ID = l.Policy, l.ID
		}
		if c.fail != policy.FailDefault { // the policy is a copy then
			r.Policy.Fail = outageMode
		}
	}
	c.scratch().requests = all[:0]
	var failed []failure
	if closed || len(all) == 0 {
		c.peekAll(all)
	} else if at, err := c.decider.LimitAll(all); err != nil {
		_, failed, _ = c.decideRestAfterError(all, at, err, func(at int, _ error) policy.FailMode { // never FailDefault
			mode := policy.FailOpen
			for i := range limits {
				if l := &limits[i]; l.requestIndex == at {
					mode = check.HigherMode(mode, l.fail)
				}
			}
			return mode
		})
	}
	for i := range limits {
		if l := &limits[i]; l.requestIndex >= 0 {
			l.Policy, l.Decision = all[l.requestIndex].Policy, all[l.requestIndex].Decision
			if failed != nil {
				l.failed = failed[l.requestIndex]
			}
		}
	}
}

// enforceIndependently decides a limit that does not depend on the others.
func (c *Ctx) enforceIndependently(l *enforcedLimit) {
	var err error
	switch refund := l.handling == check.Refund; {
	case (refund || l.handling.Forces()) && c.Tx != nil && c.Tx.AbandonProbe():
	case refund && c.Tx == nil:
		l.Allowed = 1 // an outage gives nothing back
	case refund:
		l.Result, err = c.Tx.Refund(l.Key, l.Cost, limit.Taken{})
	default:
		l.Decision, err = c.decider.Limit(l.Policy, l.Key, l.Cost, limit.Consume, l.ID)
		if err == nil && l.handling.Forces() && l.Reason.Refuses() && l.Policy.Kind != limit.KindLeases {
			c.chargeDespiteDenial(l)
		}
	}
	if err != nil {
		c.applyFailureMode(l, ErrEngine(err))
	}
}

// chargeDespiteDenial charges a limit that has refused, and corrects the answer. If that fails, the refusal stands.
func (c *Ctx) chargeDespiteDenial(l *enforcedLimit) {
	cost, mode := l.Cost, limit.Force
	if l.Policy.Kind == limit.KindLeak { // it has no debt, so it is filled
		cost, mode = min(cost, l.Remaining), limit.Consume
		if cost <= 0 {
			return
		}
	}
	if c.Tx == nil {
		_, _ = c.decider.Limit(l.Policy, l.Key, cost, mode, nil)
	} else {
		_ = c.Tx.Owe(l.Policy, l.Key, cost)
	}
	if after, err := c.decider.Limit(l.Policy, l.Key, l.Cost, limit.Peek, nil); err == nil && after.Reason.Refuses() {
		l.Result = after.Result
	}
}
