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

// enforced is one limit of ENFORCE.
type enforced struct {
	engine.Request // without a Policy if there is none of that name
	handling       check.Handling
	fail           policy.FailMode // answers it if the store is available but cannot decide it
	failed         failure
	own            engine.Policy // Policy may point here
	at             int           // among the requests that are decided together, or −1
}

// runEnforce runs ENFORCE.
func runEnforce(c *Ctx) {
	parsed, names := c.parseCheck(), c.names()
	if !c.accept(parsed.Err, false) {
		return
	}
	n := len(parsed.Limits)
	names.room, names.n = names.room[:0], 0
	names.enforced = slices.Grow(names.enforced[:0], n)[:n]
	names.rows = slices.Grow(names.rows[:0], n)[:n]
	all := names.enforced
	defer clear(all)
	for i := range all {
		c.resolveEnforced(&all[i], parsed, i)
	}
	c.enforceTogether(all)
	undecided := false
	for i := range all {
		l := &all[i]
		if l.handling != check.Together && l.failed.text == "" {
			c.enforceApart(l)
		}
		undecided = undecided || l.failed.text != ""
		names.rows[i] = check.Row{Result: l.Result, Reason: c.reasonFor(l.Policy, l.Reason, l.failed.mode), Error: l.failed.text}
		if parsed.UnlessBlocked != nil {
			blameAddress(&names.rows[i], &parsed.Limits[i], &l.Decision)
		}
	}
	if undecided {
		c.countUnrecorded(parsed, names.rows)
	}
	check.WriteEnforceReply(&c.W, names.rows)
}

// resolveEnforced finds the policy and the counter of limit i, and answers it at once if it cannot be decided.
func (c *Ctx) resolveEnforced(l *enforced, parsed *check.Check, i int) {
	of, outage := &parsed.Limits[i], c.fail != policy.FailDefault
	l.handling, l.Cost, l.ID = of.Handling, of.Cost, of.ID
	l.Key = c.names().appendNamedKey(of.Policy, of.Key)
	chosen, shadow := of.Fail, of.Handling.InShadow()
	p, wrong := c.findPolicy(of.Policy, &l.own)
	if p == nil && c.Tx != nil { // the rule may be of the revision before the one that has dropped its policy
		p = c.retiredPolicy(of.Policy)
		if p != nil {
			wrong = ""
		}
	}
	if p != nil {
		if of.CountsUnderRule() {
			wrong = c.countUnderRule(l, of.Counter)
		}
		if p.Usual != nil || outage { // a sidecar knows of blocks that its copy of p does not show
			l.own, p = *p, &l.own
			p.From, p.UnlessBlocked = of.From(), parsed.Blockable()
			if c.Tx != nil {
				l.Key = c.Tx.CounterFor(p, l.Key)
			}
		}
		if shadow {
			p = p.InShadow()
		}
		if p.Kind == limit.KindLeases && l.ID == nil {
			wrong = "ERR policy " + policy.Quote(of.Policy) + " limits concurrency, which needs the id of a lease"
		}
		l.Policy, chosen, shadow = c.withFailureMode(p, i), cmp.Or(chosen, p.Fail), p.Shadow
	}
	l.fail = check.NoRoom.Mode(cmp.Or(chosen, parsed.DefaultFail), shadow)
	if wrong != "" {
		c.noteUnknownPolicy(wrong)
		c.giveUp(l, wrong)
	}
}

// countUnderRule gives an inline limit the overrides and the counter of its rule. The former key, which has the
// limit's numbers, stays in use while a node of the cluster knows no other. It returns an error's line, or "".
func (c *Ctx) countUnderRule(l *enforced, counter []byte) (wrong string) {
	name, _, _ := bytes.Cut(counter, []byte(":"))
	record := c.by.Policy(name)
	if record == nil && (c.Tx == nil || c.Tx.Level() < policy.RulesLevel) {
		return ""
	}
	if c.Tx != nil && (record == nil || !record.Migrated) {
		if _, err := c.Tx.MoveCounter(l.Key, counter); err != nil {
			return ErrEngine(err)
		}
	}
	l.own, l.Key = policy.ForRule(l.own.Policy, record), counter
	l.own = *c.underDispute(&l.own, counter)
	return ""
}

// giveUp answers a limit by its failure mode.
func (c *Ctx) giveUp(l *enforced, why string) {
	l.failed = failure{l.fail, why}
	l.Decision = c.answerBy(l.fail, l.Policy, l.Key, l.Cost, limit.Consume)
}

// enforceTogether decides the limits that are all or nothing. Those with one counter become one request, with
// the sum of their costs and the lowest of their limits.
func (c *Ctx) enforceTogether(limits []enforced) {
	all, closed := c.names().all[:0], false
	for i := range limits {
		l := &limits[i]
		l.at = -1
		together := l.handling == check.Together
		if !together || l.failed.text != "" {
			closed = closed || (together && l.failed.mode == policy.FailClosed)
			continue
		}
		l.at = slices.IndexFunc(all, func(r engine.Request) bool { return bytes.Equal(r.Key, l.Key) })
		if l.at < 0 {
			l.at, all = len(all), append(all, l.Request)
			continue
		}
		r := &all[l.at]
		r.Cost += l.Cost
		outageMode := check.HigherMode(r.Policy.Fail, l.Policy.Fail)
		if check.IsLower(&l.Policy.Policy, &r.Policy.Policy) {
			r.Policy, r.ID = l.Policy, l.ID
		}
		if c.fail != policy.FailDefault { // the policy is a copy then
			r.Policy.Fail = outageMode
		}
	}
	c.names().all = all[:0]
	var failed []failure
	if closed || len(all) == 0 {
		c.peekAll(all)
	} else if at, err := c.by.LimitAll(all); err != nil {
		_, failed, _ = c.decideRest(all, at, err, func(at int, _ error) policy.FailMode { // never FailDefault
			mode := policy.FailOpen
			for i := range limits {
				if l := &limits[i]; l.at == at {
					mode = check.HigherMode(mode, l.fail)
				}
			}
			return mode
		})
	}
	for i := range limits {
		if l := &limits[i]; l.at >= 0 {
			l.Policy, l.Decision = all[l.at].Policy, all[l.at].Decision
			if failed != nil {
				l.failed = failed[l.at]
			}
		}
	}
}

// enforceApart decides a limit that does not depend on the others.
func (c *Ctx) enforceApart(l *enforced) {
	var err error
	switch refund := l.handling == check.Refund; {
	case (refund || l.handling.Forces()) && c.Tx != nil && c.Tx.AbandonProbe():
	case refund && c.Tx == nil:
		l.Allowed = 1 // an outage gives nothing back
	case refund:
		l.Result, err = c.Tx.Refund(l.Key, l.Cost, limit.Taken{})
	default:
		l.Decision, err = c.by.Limit(l.Policy, l.Key, l.Cost, limit.Consume, l.ID)
		if err == nil && l.handling.Forces() && l.Reason.Refuses() && l.Policy.Kind != limit.KindLeases {
			c.owe(l)
		}
	}
	if err != nil {
		c.giveUp(l, ErrEngine(err))
	}
}

// owe charges a limit that has refused, and corrects the answer. If that fails, the refusal stands.
func (c *Ctx) owe(l *enforced) {
	cost, mode := l.Cost, limit.Force
	if l.Policy.Kind == limit.KindLeak { // it has no debt, so it is filled
		cost, mode = min(cost, l.Remaining), limit.Consume
		if cost <= 0 {
			return
		}
	}
	if c.Tx == nil {
		_, _ = c.by.Limit(l.Policy, l.Key, cost, mode, nil)
	} else {
		_ = c.Tx.Owe(l.Policy, l.Key, cost)
	}
	if after, err := c.by.Limit(l.Policy, l.Key, l.Cost, limit.Peek, nil); err == nil && after.Reason.Refuses() {
		l.Result = after.Result
	}
}
