package command

import (
	"errors"
	"slices"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/check"
)

// The store can be available and still unable to decide one limit, usually for lack of memory for a new key. The
// failure mode then applies only to that limit. Otherwise a caller could bypass its per-address limit by inventing
// an API key for each request.

// failure records why a limit could not be decided, and which failure mode applied. The zero value means that the
// limit was decided normally.
type failure struct {
	mode policy.FailMode
	text string
}

// failureModeForError returns the failure mode that LIMIT and LIMITALL apply after an engine error, or FailDefault
// if they should reply with the error.
func failureModeForError(p *engine.Policy, err error) policy.FailMode {
	mode := check.NoRoom.Mode(p.Fail, p.Shadow)
	if mode != policy.FailError && errors.Is(err, engine.ErrOOM) {
		return mode
	}
	return policy.FailDefault
}

// failureModeDecision returns the decision that a failure mode gives, and counts it in the statistics. p is nil if
// the policy does not exist.
func (c *Ctx) failureModeDecision(mode policy.FailMode, p *engine.Policy, key []byte, cost int64, m limit.Mode) engine.Decision {
	capacity := int64(0)
	if p != nil {
		capacity = limit.UnitsOf(p.Limit)
	}
	d := engine.Decision{Result: mode.Result(capacity, cost, m)}
	if c.Tx != nil {
		c.Tx.CountUndecided(key, mode, d.WaitMs)
	}
	return d
}

// decideRestAfterError continues after LimitAll has failed with err on all[at]. Each failing request is decided by
// the failure mode that modeOf returns; if that mode is FailDefault, the whole call returns the error. The other
// requests are decided together, and are charged unless a limit or a failure mode denies. first is the index of the
// first denied request, or −1.
func (c *Ctx) decideRestAfterError(all []engine.Request, at int, err error, modeOf func(i int, err error) policy.FailMode) (first int, failed []failure, _ error) {
	rest, index := slices.Clone(all), make([]int, len(all))
	for i := range index {
		index[i] = i
	}
	failed = make([]failure, len(all))
	for sorted := false; err != nil; {
		i := index[at]
		if !sorted && errors.Is(err, engine.ErrOOM) && modeOf(i, err) == policy.FailDefault {
			// A denial must take precedence over an error, whatever the order of the limits. LimitAll attributes
			// ErrOOM to the last new key, so retry with the fail-closed limits last.
			sorted = true
			if moveToEnd(rest, index, func(i int) bool { return modeOf(i, err) == policy.FailClosed }) {
				at, err = c.decider.LimitAll(rest)
				continue
			}
		}
		failed[i] = (failure{modeOf(i, err), ErrEngine(err)})
		if failed[i].mode == policy.FailDefault {
			return -1, nil, err
		}
		rest, index, err = slices.Delete(rest, at, at+1), slices.Delete(index, at, at+1), nil
		if failed[i].mode == policy.FailClosed {
			c.peekAll(rest)
		} else if len(rest) > 0 {
			at, err = c.decider.LimitAll(rest)
		}
	}
	for j, i := range index {
		all[i] = rest[j]
	}
	for i, f := range failed {
		if r := &all[i]; f.mode != policy.FailDefault {
			r.Decision = c.failureModeDecision(f.mode, r.Policy, r.Key, r.Cost, limit.Consume)
		}
	}
	return slices.IndexFunc(all, func(r engine.Request) bool { return r.Refused() }), failed, nil
}

// moveToEnd moves each request rest[j] for which chosen(index[j]) is true to the end, and reorders index to match.
// It reports whether any request was chosen.
func moveToEnd(rest []engine.Request, index []int, chosen func(i int) bool) bool {
	end := len(rest)
	for j := end - 1; j >= 0; j-- {
		if chosen(index[j]) {
			end--
			rest[j], rest[end], index[j], index[end] = rest[end], rest[j], index[end], index[j]
		}
	}
	return end < len(rest)
}

// peekAll evaluates limits without charging them. It is used when a failure mode has already denied the request.
func (c *Ctx) peekAll(all []engine.Request) {
	for i := range all {
		r := &all[i]
		var err error
		r.Decision, err = c.decider.Limit(r.Policy, r.Key, min(r.Cost, limit.MaxUnits), limit.Peek, r.ID)
		if err != nil {
			r.Decision = engine.Decision{Result: policy.FailOpen.Result(limit.UnitsOf(r.Policy.Limit), r.Cost, limit.Peek)}
		}
	}
}

// withFailureMode returns p, or in an outage a copy whose Fail field tells the Decider the failure mode of limit i.
func (c *Ctx) withFailureMode(p *engine.Policy, i int) *engine.Policy {
	if c.fail == policy.FailDefault {
		return p
	}
	own := *p
	own.Fail = c.failureMode(i)
	return &own
}

// failureMode returns the mode of limit i in an outage.
func (c *Ctx) failureMode(i int) policy.FailMode {
	if i < len(c.modes) {
		return c.modes[i]
	}
	return c.fail
}

// decisionReason returns the reason to report for a decision under p. That is r, unless a failure mode made the
// decision. failedBy is the failure mode that was applied outside an outage, for example for lack of memory, or
// FailDefault if none was.
func (c *Ctx) decisionReason(p *engine.Policy, r engine.Reason, failedBy policy.FailMode) check.Reason {
	switch {
	case failedBy != policy.FailDefault:
		return check.ReasonOfMode(failedBy)
	case c.fail == policy.FailDefault:
	case r == engine.ReasonBlocked, r == engine.ReasonBanned, r == engine.ReasonExempt: // blocks, bans and exemptions apply in an outage too
	default:
		return check.ReasonOfMode(p.Fail)
	}
	return check.Reason(r.String())
}
