package dispatch

import (
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/answer"
	"github.com/stint-dev/stint/server/internal/check"
)

// decideCheck decides an application's request, and applies failure modes.
func (q *query) decideCheck(c *check.Check) result {
	if c.Mode != limit.Consume {
		return q.decideSeparately(c)
	}
	r := q.decideWithLimitAll(c)
	switch {
	case r.cause == nil || r.isInvalid():
		return r
	case r.cause.partial:
		return q.decideAfterPartialFailure(c, r.cause)
	}
	return q.fallBackAfterError(c, r.cause)
}

// decideWithLimitAll decides a check with one LIMITALL. If the result has a cause, it contains no decision.
func (q *query) decideWithLimitAll(c *check.Check) result {
	q.resetBatch()
	var buf [8]policy.FailMode
	modes := buf[:0]
	for i := range c.Limits {
		modes = append(modes, c.Limits[i].Fail)
	}
	if err := q.addRequest(q.encoder.LimitAll(c), modes...); err != nil {
		return result{cause: err}
	}
	replies := q.sendTimedBatch()
	rows, err := q.readRows(&replies, check.CmdLimitAll, len(c.Limits))
	if err != nil {
		if q.batch.notes[0] == noteShardLost {
			err.partial = true
		}
		return result{cause: err}
	}
	d := answer.Decision{Allowed: check.FirstDenied(rows) < 0, Wait: check.Duration(check.WaitMs(rows)), Limits: make([]answer.Limit, len(rows))}
	q.describer.beginTx(q.asker, q.db, c.Limits)
	defer q.describer.endTx()
	for i := range rows {
		q.describer.describeRow(&d.Limits[i], &c.Limits[i], &rows[i])
	}
	return result{Decision: d}
}

// decideAfterPartialFailure decides a check whose LIMITALL failed although some of its limits are healthy (see
// Error.partial). It also applies --fail, which LIMITALL does not. The healthy limits must still be charged, or
// they would never deny a caller that fails open.
func (q *query) decideAfterPartialFailure(c *check.Check, cause *Error) (r result) {
	if !hasIDOrMaxWait(c) { // ENFORCE charges the healthy limits and applies the failure modes in one atomic step
		r = q.enforceLimits(c)
		if r.isInvalid() {
			r.cause = &Error{Text: r.cause.Text, Down: true} // ENFORCE applied a failure mode for this error too, so there is a decision
		}
	} else {
		r = q.decideFailClosedOrLocalFirst(c, cause)
	}
	if r.cause != nil && r.isChargedButNotAllowed() {
		r.cause = r.cause.withUnknownOutcome(true) // the caller must not assume that nothing was charged
	}
	return r
}

// hasIDOrMaxWait reports whether a check has options that ENFORCE lacks.
func hasIDOrMaxWait(c *check.Check) bool { return c.ID != nil || c.MaxWait.Word != nil }

// isChargedButNotAllowed reports whether the store has charged a limit although the request is not allowed.
func (r *result) isChargedButNotAllowed() bool {
	for i := range r.Limits {
		decided := !check.Reason(r.Limits[i].Reason).IsFailureMode()
		if decided && !r.Allowed && (r.failed || (r.granted != nil && r.granted[i] > 0)) {
			return true
		}
	}
	return false
}

// decideFailClosedOrLocalFirst decides a check in two steps. First it atomically decides the limits whose failure
// mode is closed or local, so that nothing is charged if such a mode denies. Then it decides each remaining limit
// separately. The failed LIMITALL has just shown that no counter denies, so only a race can leave a denied request
// charged.
func (q *query) decideFailClosedOrLocalFirst(c *check.Check, cause *Error) result {
	var strict, lenient []int
	for i := range c.Limits {
		if mode := q.resolveFailureMode(&c.Limits[i]).mode; mode == policy.FailClosed || mode == policy.FailLocal {
			strict = append(strict, i)
		} else {
			lenient = append(lenient, i)
		}
	}
	if len(lenient) == 0 || len(c.Limits) == 1 {
		return q.fallBackAfterError(c, cause)
	}
	r := result{Limits: make([]answer.Limit, len(c.Limits)), granted: make([]int64, len(c.Limits))}
	rest := c.Subset(lenient)
	if len(strict) > 0 {
		part := c.Subset(strict)
		first := q.decideWithLimitAll(part)
		if first.cause != nil && !first.isInvalid() {
			first = q.fallBackAfterError(part, first.cause)
		}
		if len(first.Limits) == 0 {
			return first
		}
		r.mergePart(&first, part, strict)
		if !first.Allowed {
			rest.Mode = limit.Peek
		}
	}
	second := q.decideSeparately(rest)
	if second.isInvalid() {
		return second
	}
	r.mergePart(&second, rest, lenient)
	r.combineLimitDecisions(c)
	return r
}

// mergePart copies the result of a subset of the limits into r. part is that subset, and indexes[n] is the position
// of its n-th limit in r.
func (r *result) mergePart(from *result, part *check.Check, indexes []int) {
	for n, i := range indexes {
		r.Limits[i] = from.Limits[n]
		if from.granted != nil {
			r.granted[i] = from.granted[n]
		} else if from.Allowed {
			r.granted[i] = part.Limits[n].Cost
		}
	}
	if r.cause == nil {
		r.cause = from.cause
	}
}
