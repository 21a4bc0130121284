package ask

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/answer"
	"github.com/stint-dev/stint/server/command"
)

// Words of ENFORCE.
var (
	enforceName = []byte("ENFORCE")
	apartWords  = [...]string{Together: "together", Alone: "alone", Shadow: "shadow", Force: "force", Refund: "refund", ShadowForce: "shadow-force"}
)

// Enforce decides on the limits that rules have chosen for a gateway's request. It differs from Limits where a
// limit cannot be decided, as with full memory or a missing policy: that one follows its failure mode, and the
// others are still enforced and charged.
//
// cause is an *Error that says why a limit was not decided, or nil. ok is false if the failure mode is error and
// no other limit refuses; there is no decision then, but d.Limits has what is known of each limit, or is empty.
func (a *Asker) Enforce(limits []Limit) (d answer.Decision, ok bool, cause error) {
	q := questions.Get().(*question)
	defer questions.Put(q)
	defer q.end()
	if err := a.encode(q, limits); err != nil {
		return a.Undecided(limits, err)
	}
	b, begun := q.batch, time.Now()
	var refusal string
	if a.Provisional != nil {
		refusal = a.Provisional()
	}
	a.runUnless(b, refusal)
	if b.Outcome == store.NotApplied && b.Reason().Cause == store.CauseUnknownCommand {
		return a.enforceByLimits(limits) // a leader from before format level 4 lacks ENFORCE
	}
	if a.Took != nil {
		a.Took(time.Since(begun))
	}
	if b.Outcome != store.Decided {
		return a.enforceInOutage(q, limits)
	}
	return a.conclude(q, limits)
}

// encode makes ENFORCE the batch's only command.
func (a *Asker) encode(q *question, limits []Limit) error {
	q.begin(enforceName)
	q.args = append(q.args, q.word(cmp.Or(a.Mode, policy.FailError).String()))
	for i := range limits {
		l := &limits[i]
		q.db = l.db
		var from []byte
		if l.From.IsValid() {
			begin := len(q.text)
			q.text = policy.AppendNetwork(q.text, l.From)
			from = slices.Clip(q.text[begin:])
		}
		q.modes = append(q.modes, a.ownMode(l))
		q.args = append(q.args, q.word(apartWords[l.Apart]), l.Policy, l.Key, q.decimal(l.Cost), q.word(q.modes[i].String()), l.Counter, from, l.Lease)
	}
	return a.request(q, 0, 0)
}

// conclude returns the store's decision on a batch that has run, or that of the strictest failure mode.
func (a *Asker) conclude(q *question, limits []Limit) (answer.Decision, bool, error) {
	a.settle(q.batch)
	q.reply = q.batch.Out
	r := replies{rest: q.reply}
	if n, err := r.array(); err != nil || n != int64(len(limits)) {
		return a.Undecided(limits, cmp.Or(err, errReply))
	}
	return a.enforced(q, limits, &r)
}

// enforceInOutage sets the limits in mode error aside. That mode is the strictest for an application, but a
// gateway may pass the request after it, which would turn off the limits in modes closed and local.
func (a *Asker) enforceInOutage(q *question, limits []Limit) (answer.Decision, bool, error) {
	var rest []Limit
	var aside []int
	for i := range limits {
		if a.FailMode(limits[i:i+1]) == policy.FailError {
			aside = append(aside, i)
		} else {
			rest = append(rest, limits[i])
		}
	}
	if len(aside) == 0 || a.FailMode(rest) == policy.FailOpen || a.denied(limits) {
		return a.conclude(q, limits)
	}
	why := q.batch.Reason()
	q.end()
	if err := a.encode(q, rest); err != nil {
		return a.Undecided(limits, err)
	}
	q.batch.SetReason(why)
	d, _, cause := a.conclude(q, rest)
	if len(d.Limits) != len(rest) { // a policy has changed meanwhile
		return d, false, cause
	}
	for _, i := range aside {
		d.Limits = slices.Insert(d.Limits, i, answer.Limit{Name: string(limits[i].Policy), Allowed: true, Shadow: true, Reason: "error"})
	}
	if cause == nil {
		cause = errorOf([]byte(command.ErrDown(why.String())))
	}
	return despiteError(d, cause)
}

// despiteError is the result of Enforce when a limit has failed in mode error: only a refusal stands.
func despiteError(d answer.Decision, cause error) (answer.Decision, bool, error) {
	refused := slices.ContainsFunc(d.Limits, func(l answer.Limit) bool { return !l.Allowed && !l.Shadow })
	if !refused {
		d.Allowed, d.Wait = false, time.Second
	}
	return d, refused, cause
}

// errUndecided is the cause for the other limits of a request that a block or a ban has denied in mode error.
var errUndecided error = &Error{Text: "a limit in failure mode error was not decided", Down: true}

// enforced reads the rows of ENFORCE.
func (a *Asker) enforced(q *question, limits []Limit, r *replies) (d answer.Decision, ok bool, cause error) {
	d = answer.Decision{Allowed: true, Limits: make([]answer.Limit, len(limits))}
	a.State.BeginInto(&q.tx, 0)
	q.tx.Select(q.db)
	defer q.tx.End()
	failed := false
	for i := range limits {
		w, err := r.row(0)
		if err != nil {
			q.tx.End()
			return a.Undecided(limits, err)
		}
		l, of := &d.Limits[i], &limits[i]
		a.read(l, &q.tx, of, &w)
		if len(w.problem) > 0 && !failed {
			cause = errorOf(w.problem)
		}
		undecided := l.Reason == "error"
		l.Shadow = l.Shadow || of.Apart.watches() || undecided
		failed = failed || undecided
		if !l.Allowed && of.Apart == Together {
			d.Allowed, d.Wait = false, time.Duration(max(uint64(d.Wait), uint64(l.Wait))) // Never, which is −1, is the longest
		}
	}
	if failed {
		return despiteError(d, cmp.Or(cause, errUndecided))
	}
	return d, true, cause
}

// enforceByLimits is Enforce during an upgrade, with the commands that the older leader has. Counters are still
// under their former keys then.
func (a *Asker) enforceByLimits(limits []Limit) (answer.Decision, bool, error) {
	d, err := a.Limits(limits)
	if err != nil {
		return a.Undecided(limits, err)
	}
	for i := range limits {
		if l := &d.Limits[i]; limits[i].Apart == Force && l.Remaining < 0 {
			l.Allowed, l.Wait, l.Reason = false, l.Reset, "quota"
			if limits[i].Cost > l.Quota {
				l.Wait = answer.Never
			}
		}
	}
	return d, true, nil
}

// Undecided answers limits after Limits has failed with err, and returns what Enforce does. In mode open a request
// passes even if it may have been counted. Blocks, bans and exemptions hold.
func (a *Asker) Undecided(limits []Limit, err error) (d answer.Decision, ok bool, cause error) {
	mode := a.FailMode(limits)
	if mode == policy.FailOpen && a.Exclusion() != "" {
		mode = policy.FailError // the other modes still deny, because a gateway may fail open after an error
	}
	switch mode {
	case policy.FailError, policy.FailDefault:
		mode = policy.FailError
		if !a.denied(limits) {
			return answer.Decision{Wait: time.Second}, false, err
		}
	case policy.FailLocal:
		mode = policy.FailClosed
	}
	// Ask has counted only what was not applied. A single node has no Clock and no outages: it loses a decision only
	// after it has stopped.
	if e, ok := errors.AsType[*Error](err); ok && e.lost && a.Clock != nil {
		a.begin(e.Text)
		how := a.strictest(limits)
		how.mode = mode
		a.count(how)
	}
	d.Allowed = true
	for i := range limits {
		of := &limits[i]
		l := answer.Limit{Name: string(of.Policy), Allowed: true, Reason: mode.String(), Shadow: of.Apart.watches() || mode == policy.FailError}
		if s, ok := a.standingOf(of.db, of); ok {
			l.Allowed, l.Reason, l.Shadow = s.Allowed > 0, s.Reason.String(), of.Apart.watches()
			l.Quota, l.Remaining, l.Wait, l.Reset = s.Limit, s.Remaining, wait(s.WaitMs), wait(s.ResetMs)
		} else if mode == policy.FailClosed && a.FailMode(limits[i:i+1]) != policy.FailOpen {
			l.Allowed, l.Wait = false, time.Second
		} else if mode == policy.FailClosed {
			l.Reason = policy.FailOpen.String()
		}
		d.Limits = append(d.Limits, l)
		if !l.Allowed && (!l.Shadow || l.Reason == mode.String()) {
			d.Allowed, d.Wait = false, time.Duration(max(uint64(d.Wait), uint64(l.Wait))) // Never, which is −1, is the longest
		}
	}
	return d, true, err
}

// IsFull reports whether an error of Limits says that memory is lacking. Nothing was charged then, so Enforce may
// follow.
func IsFull(err error) bool {
	var e *Error
	return errors.As(err, &e) && strings.HasPrefix(e.Text, "OOM ")
}
