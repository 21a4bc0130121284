package command

import (
	"errors"
	"slices"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/limitview"
)

// The store can be available and still unable to decide one limit, usually for lack of memory for a new key.
// That limit alone follows its failure mode. Otherwise a caller could turn off the limit of its address by
// making up an API key for each request.

// failure is why a limit was not decided, and the mode that has answered instead. The zero value: it was.
type failure struct {
	mode policy.FailMode
	text string
}

// failureModeForError returns the mode with which LIMIT and LIMITALL answer after an error of the engine, or
// FailDefault if they reply the error.
func failureModeForError(p *engine.Policy, err error) policy.FailMode {
	mode := check.NoRoom.Mode(p.Fail, p.Shadow)
	if mode != policy.FailError && errors.Is(err, engine.ErrOOM) {
		return mode
	}
	return policy.FailDefault
}

// failureModeDecision returns the answer of a failure mode, and counts it. p is nil if there is no such policy.
func (c *Ctx) failureModeDecision(mode policy.FailMode, p *engine.Policy, key []byte, cost int64, m limit.Mode) engine.Decision {
	capacity := int64(0)
	if p != nil {
		capacity = limitview.Units(p.Limit)
	}
	d := engine.Decision{Result: mode.Result(capacity, cost, m)}
	if c.Tx != nil {
		c.Tx.CountUndecided(key, mode, d.WaitMs)
	}
	return d
}

// decideRestAfterError goes on after LimitAll has failed with err for request at. Requests that fail are answered by the
// mode that modeOf returns; FailDefault makes the error that of the whole call. The others are decided
// together, and charged unless a limit or a mode refuses. first is the first request that refuses, or −1.
func (c *Ctx) decideRestAfterError(all []engine.Request, at int, err error, modeOf func(i int, err error) policy.FailMode) (first int, failed []failure, _ error) {
	rest, index := slices.Clone(all), make([]int, len(all))
	for i := range index {
		index[i] = i
	}
	failed = make([]failure, len(all))
	for sorted := false; err != nil; {
		i := index[at]
		if !sorted && errors.Is(err, engine.ErrOOM) && modeOf(i, err) == policy.FailDefault {
			// A refusal outranks an error in any order of the limits, and LimitAll blames the last new key.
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

// moveToEnd moves the requests whose index is chosen to the end, and reports whether there are any.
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

// peekAll answers limits without charging them, because a failure mode has refused their request.
func (c *Ctx) peekAll(all []engine.Request) {
	for i := range all {
		r := &all[i]
		var err error
		r.Decision, err = c.decider.Limit(r.Policy, r.Key, min(r.Cost, limit.MaxUnits), limit.Peek, r.ID)
		if err != nil {
			r.Decision = engine.Decision{Result: policy.FailOpen.Result(limitview.Units(r.Policy.Limit), r.Cost, limit.Peek)}
		}
	}
}

// withFailureMode returns, in an outage, a copy of p that tells the Decider the failure mode of limit i.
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

// decisionReason explains the decision under p: by the failure mode that gave it, or else by its own reason. by is the mode
// that has answered although the store is available, or FailDefault.
func (c *Ctx) decisionReason(p *engine.Policy, r engine.Reason, failedBy policy.FailMode) check.Reason {
	switch {
	case failedBy != policy.FailDefault:
		return check.ReasonOfMode(failedBy)
	case c.fail == policy.FailDefault:
	case r == engine.ReasonBlocked, r == engine.ReasonBanned, r == engine.ReasonExempt: // these hold in an outage too
	default:
		return check.ReasonOfMode(p.Fail)
	}
	return check.Reason(r.String())
}
