package dispatch

import (
	"cmp"
	"slices"
	"time"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/answer"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/command"
	"github.com/stint-dev/stint/server/resp"
)

// errUndecided is reported when an upstream applied the failure mode "error" to a limit without giving a reason.
var errUndecided = &Error{Text: "a limit with fail: error could not be decided", Down: true}

// enforceLimits decides a check with a single ENFORCE command, and applies failure modes if that fails.
func (q *query) enforceLimits(c *check.Check) result {
	if err := q.buildEnforceBatch(c); err != nil {
		return failedResult(err)
	}
	a, b, begun := q.asker, q.batch, time.Since(epoch)
	var rejection string
	if a.Provisional != nil {
		rejection = a.Provisional()
	}
	d := dispatcher{a, b}
	d.submit(rejection)
	q.reportDuration(begun)
	if b.Outcome == store.NotApplied && b.Reason().Cause != store.CauseUnknownCommand {
		r := q.fallBackForUnapplied(c, b.Why)
		r.uncharged = !q.usedShare
		return r
	}
	d.completeReplies()
	r := q.readEnforceReply(c, b.Out)
	if len(r.Limits) == 0 {
		return q.fallBackAfterError(c, r.cause)
	}
	return r
}

// buildEnforceBatch makes ENFORCE the batch's only command.
func (q *query) buildEnforceBatch(c *check.Check) *Error {
	q.resetBatch()
	var buf [8]policy.FailMode
	modes, policies := buf[:0], q.asker.policies()
	for i := range c.Limits {
		l := &c.Limits[i]
		l.Fail = policies.callerFailureMode(l)
		modes = append(modes, l.Fail)
	}
	c.DefaultFail = cmp.Or(q.asker.Mode, policy.FailError)
	return q.addRequest(q.encoder.Enforce(c), modes...)
}

// readEnforceReply reads the reply to ENFORCE. After an error the result has no limits.
func (q *query) readEnforceReply(c *check.Check, reply []byte) (r result) {
	reader := resp.NewCursor(reply)
	rows, err := q.readRows(&reader, check.CmdEnforce, len(c.Limits))
	if err != nil {
		return failedResult(err)
	}
	r.Limits = make([]answer.Limit, len(rows))
	q.describer.beginTx(q.asker, q.db, c.Limits)
	defer q.describer.endTx()
	undecided := false
	for i := range rows {
		row := &rows[i]
		q.describer.describeRow(&r.Limits[i], &c.Limits[i], row)
		if row.Error != "" && !undecided { // prefer the error of the first limit whose failure mode is "error"
			r.cause = parseError(row.Error)
		}
		undecided = undecided || row.Reason == check.ReasonError
	}
	if undecided {
		r.cause = cmp.Or(r.cause, errUndecided)
	}
	r.combineLimitDecisions(c)
	return r
}

// fallBackForUnapplied applies failure modes to the batch's ENFORCE command, which the store did not apply for the
// given reason.
func (q *query) fallBackForUnapplied(c *check.Check, reason string) result {
	cause, outages := parseError(command.ErrDown(reason)), q.asker.outages()
	outages.recordFailure(reason)
	r, by := q.applyFailureModes(c, check.NotApplied, cause)
	outages.countFallback(by)
	if r.failed && q.asker.Failed != nil {
		q.asker.Failed(q.batch.Requests[0].Cmd, []byte("-"+command.ErrDown(reason)+"\r\n"))
	}
	return r
}

// fallBackAfterError applies failure modes to a check whose command returned an error.
func (q *query) fallBackAfterError(c *check.Check, cause *Error) result {
	if cause.notApplied && q.asker.Exclusion() == "" { // failure modes were already applied, and may have charged local shares
		return failedResult(cause)
	}
	if q.buildEnforceBatch(c) != nil {
		return failedResult(cause)
	}
	failure := check.NoRoom
	if cause.outcomeUnknown {
		failure = check.LostReply
	}
	r, by := q.applyFailureModes(c, failure, cause)
	if cause.outcomeUnknown && !r.failed { // count the fallback here, because the dispatcher does not when a query's reply is lost
		q.asker.outages().recordFailureAndFallback(cause.Text, by)
	}
	if failure == check.NoRoom {
		q.countNonOutageFallbacks(c, r.Limits)
	}
	r.cause = cause
	return r
}

// countNonOutageFallbacks counts the limits that a failure mode decided outside an outage, for example for lack of
// memory. The store counts the same way for ENFORCE.
func (q *query) countNonOutageFallbacks(c *check.Check, limits []answer.Limit) {
	tx := q.asker.State.Begin(q.asker.decisionTime())
	defer tx.End()
	tx.Select(q.db)
	for i := range limits {
		if mode, ok := policy.ParseFailMode([]byte(limits[i].Reason)); ok {
			tx.CountUndecided(c.Limits[i].AppendStoredKey(nil), mode, check.Millis(limits[i].Wait))
		}
	}
}

// applyFailureModes decides the batch's ENFORCE command with a fallback. It also returns the failure mode to record
// in the stats.
func (q *query) applyFailureModes(c *check.Check, failure check.Failure, cause *Error) (result, appliedMode) {
	f := newFallback(q.asker, &q.batch.Requests[0], nil, effectiveFailure(q.asker, failure))
	defer f.free()
	reply, verdict := f.appendReply(q.batch.Out[:0])
	q.batch.Out = reply
	q.usedShare = q.usedShare || f.usedShare
	r := q.readEnforceReply(c, reply)
	// Keep the per-limit results if any limit denies, even if the check has failed. The Envoy service needs them,
	// because it combines the denials of observe-only limits itself.
	denies := slices.ContainsFunc(r.Limits, func(l answer.Limit) bool { return !l.Allowed })
	if len(r.Limits) == 0 || (!denies && (verdict == check.Fail || q.asker.Exclusion() != "")) {
		f.strictest.mode = policy.FailError
		return failedResult(cause), f.strictest
	}
	if f.isFailErrorMode() {
		r.cause = cause
	}
	f.countUnrecordedUsage(reply, false)
	return r, f.decidingFailureMode()
}

// effectiveFailure returns check.Excluded if this node is excluded from its deployment, and otherwise failure.
func effectiveFailure(a *Asker, failure check.Failure) check.Failure {
	if a.Exclusion() != "" {
		return check.Excluded
	}
	return failure
}
