package ask

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/answer"
)

// Terms are the options of an application's request, which hold for all of its limits. The texts are as in LIMIT, or
// empty.
type Terms struct {
	ID      string // of the request, and of the lease of a Limit that names none
	TTL     string
	MaxWait string
	Mode    limit.Mode // any but Consume decides each limit by itself
}

var modeWords = [...]string{limit.Peek: "PEEK", limit.Force: "FORCE", limit.AtMost: "ATMOST"}

// Check decides an application's request, whose limits are all Together. cause is an *Error or nil. If it is Down,
// failure modes have made d; otherwise the request is invalid and there is no decision.
//
// granted has the units that each limit has granted. If it is nil, those are the costs, or nothing after a denial.
func (a *Asker) Check(limits []Limit, t Terms) (d answer.Decision, granted []int64, cause error) {
	if err := a.misplacedLease(limits); err != nil {
		return d, nil, err
	}
	d, granted, cause = a.check(limits, t)
	if err := repeatedLease(limits, &d); err != nil {
		return answer.Decision{}, nil, err
	}
	return d, granted, cause
}

// misplacedLease returns an error if a limit has a lease although its policy has another algorithm.
func (a *Asker) misplacedLease(limits []Limit) error {
	for i := range limits {
		if l := &limits[i]; l.Lease != nil && l.Apart == Together {
			if kind := a.limitOf(l).Kind; kind != limit.KindLeases && kind != limit.None {
				return errNoLeases(l)
			}
		}
	}
	return nil
}

// repeatedLease is misplacedLease after the decision, because this node's copy of the policies may lag.
func repeatedLease(limits []Limit, d *answer.Decision) error {
	for i := range d.Limits {
		if limits[i].Lease != nil && d.Limits[i].Reason == policy.ReasonRepeat.String() {
			return errNoLeases(&limits[i])
		}
	}
	return nil
}

// errNoLeases refuses a lease under another algorithm. Commands would take it for a request ID, and let repeats pass free.
func errNoLeases(l *Limit) error {
	return &Error{Text: "policy " + policy.Quote(l.Policy) + " does not limit concurrency: leave the lease out"}
}

// limitOf returns the policy of a limit as far as this node knows, or one of kind None.
func (a *Asker) limitOf(l *Limit) (p policy.Policy) {
	if named := a.policy(l.Policy); named != nil {
		return named.Policy
	}
	if !policy.IsInline(l.Policy) || policy.ParseInline(l.Policy, &p) != nil {
		return policy.Policy{}
	}
	return p
}

func (a *Asker) check(limits []Limit, t Terms) (d answer.Decision, granted []int64, err error) {
	if t.Mode != limit.Consume {
		return a.separately(limits, t)
	}
	d, err = a.limits(limits, t)
	switch {
	case !isDown(err):
	case !IsFull(err) || a.FailMode(limits) == policy.FailError:
		d, _, _ = a.Undecided(limits, err)
	case t == Terms{}: // LIMITALL knows nothing of --fail
		if d, _, err = a.Enforce(limits); err != nil && !isDown(err) {
			err = &Error{Text: err.Error(), Down: true} // a failure mode has answered that too
		}
	case a.Mode != policy.FailOpen:
		d, _, _ = a.Undecided(limits, err)
	default:
		// ENFORCE would charge without receipts, and mode open for all would turn off the limits that need no memory.
		peek := t
		peek.Mode = limit.Peek
		d, granted, err = a.separately(limits, peek)
		if d.Allowed {
			return a.separately(limits, t)
		}
	}
	return d, granted, err
}

func isDown(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Down
}

// single is a limit that one LIMIT decides.
type single struct {
	Limit
	terms    Terms
	decision answer.Limit
	granted  int64
	err      error
}

// separately is Check with a LIMIT for each counter. One that is not decided follows its own failure mode.
func (a *Asker) separately(limits []Limit, t Terms) (d answer.Decision, granted []int64, cause error) {
	var all []*single
	of := make([]*single, len(limits))
	for i, l := range limits { // costs are summed as in LIMITALL, or the second would be a repeat of the first
		if at := slices.IndexFunc(all, func(s *single) bool { return bytes.Equal(s.Policy, l.Policy) && bytes.Equal(s.Key, l.Key) }); at >= 0 {
			of[i] = all[at]
			of[i].Cost += l.Cost
		} else {
			of[i] = &single{Limit: l, terms: t}
			all = append(all, of[i])
		}
	}
	var first []*single
	rest := all
	if t.Mode == limit.Force && len(all) > 1 {
		first, rest, cause = a.probe(all)
		if cause != nil {
			return d, nil, cause
		}
	}
	for _, part := range [...][]*single{first, rest} {
		cause = a.decideEach(part)
		if cause != nil {
			return d, nil, cause
		}
	}
	failed, cause := a.answerUndecided(all, t.Mode)
	d.Allowed, granted = true, make([]int64, len(limits))
	for i, s := range of {
		d.Limits = append(d.Limits, s.decision)
		if !s.decision.Allowed {
			d.Allowed, d.Wait = false, time.Duration(max(uint64(d.Wait), uint64(s.decision.Wait))) // Never, which is −1, is the longest
		}
		granted[i] = min(s.granted, limits[i].Cost)
		s.granted -= granted[i]
	}
	if failed {
		d, _, _ = despiteError(d, cause)
	}
	return d, granted, cause
}

// probe returns the error that forcing one of the limits would end in, before any is charged. It asks the store,
// because this node may lack the receipts, and its copy of the policies may lag.
//
// A block or a ban hides the receipt from PEEK, but not from FORCE. Such limits are unsure, and must be forced first.
func (a *Asker) probe(all []*single) (unsure, rest []*single, _ error) {
	var probes []*single
	for _, s := range all {
		free := single{Limit: s.Limit, terms: Terms{Mode: limit.Force}} // fails if the algorithm has no FORCE
		free.Cost, free.Lease = 0, nil
		peek := *s // fails if the cost is invalid, or conflicts with the receipt
		peek.terms.Mode = limit.Peek
		probes = append(probes, &free, &peek)
	}
	if err := a.decideEach(probes); err != nil {
		return nil, nil, err
	}
	for i, s := range all {
		switch peek := probes[2*i+1]; peek.decision.Reason {
		case policy.ReasonBlocked.String(), policy.ReasonBanned.String():
			unsure = append(unsure, s)
		default:
			rest = append(rest, s)
		}
	}
	return unsure, rest, nil
}

// answerUndecided applies the failure modes of the limits that have an error. failed says that one is in mode error.
func (a *Asker) answerUndecided(all []*single, m limit.Mode) (failed bool, cause error) {
	lost, charged, denied := false, false, false
	for _, s := range all {
		e, undecided := errors.AsType[*Error](s.err)
		if !undecided {
			charged = charged || s.granted > 0
			continue
		}
		cause, lost = cmp.Or(cause, s.err), lost || e.lost
		d, ok, _ := a.Undecided([]Limit{s.Limit}, e)
		denied = denied || !d.Allowed
		if !ok {
			s.decision, failed = answer.Limit{Name: string(s.Policy), Allowed: true, Shadow: true, Reason: "error"}, true
		} else {
			s.decision = d.Limits[0]
			if d.Allowed {
				s.grant(policy.FailOpen.Result(a.limitOf(&s.Limit).Limit.A, s.Cost, m).Allowed, m)
			}
		}
	}
	if e, ok := errors.AsType[*Error](cause); ok {
		own := *e
		own.lost = m != limit.Peek && (lost || (charged && denied)) // the caller must not take it for unapplied
		cause = &own
	}
	return failed, cause
}

// grant notes the first field of a reply.
func (s *single) grant(allowed int64, m limit.Mode) {
	switch {
	case m == limit.AtMost:
		s.granted = allowed
	case m != limit.Peek && allowed > 0:
		s.granted = s.Cost
	}
}

// decideEach returns the first error that is no outage.
func (a *Asker) decideEach(all []*single) (err error) {
	for len(all) > 0 && err == nil {
		all, err = a.decideSome(all)
	}
	return err
}

// decideSome sends one batch, which the store may end early. It returns the rest, or the first error that is no outage.
func (a *Asker) decideSome(all []*single) (rest []*single, _ error) {
	q := questions.Get().(*question)
	defer questions.Put(q)
	q.begin(nil)
	defer q.end()
	for _, s := range all {
		if err := a.requestOne(q, &s.Limit, s.terms); err != nil {
			return nil, err
		}
	}
	a.askTimed(q)
	r, ran := replies{rest: q.reply}, len(q.batch.Requests)
	a.State.BeginInto(&q.tx, 0)
	q.tx.Select(q.db)
	defer q.tx.End()
	for _, s := range all[:ran] {
		var w row
		w, s.err = r.row(0)
		if isDown(s.err) {
			continue
		} else if s.err != nil {
			return nil, s.err
		}
		s.grant(w.allowed, s.terms.Mode)
		if s.terms.Mode == limit.AtMost && w.waitMs == 0 {
			w.allowed = 1 // also if no unit was wanted
		}
		a.read(&s.decision, &q.tx, &s.Limit, &w)
	}
	return all[ran:], nil
}

// requestOne adds a LIMIT to the batch.
func (a *Asker) requestOne(q *question, l *Limit, t Terms) error {
	begin := len(q.args)
	q.db = l.db
	q.args, q.modes = append(q.args, q.word("LIMIT"), l.Policy, l.Key, q.decimal(l.Cost)), append(q.modes, l.Fail)
	if t.Mode != limit.Consume {
		q.args = append(q.args, q.word(modeWords[t.Mode]))
	}
	q.id(l, t)
	q.tail(t)
	return a.request(q, begin, len(q.modes)-1)
}

// id adds the ID of a limit, if it has one.
func (q *question) id(l *Limit, t Terms) {
	if l.Lease != nil {
		q.args = append(q.args, q.word("ID"), l.Lease)
	} else {
		q.option("ID", t.ID)
	}
}

// tail adds the options that end LIMIT and LIMITALL.
func (q *question) tail(t Terms) {
	q.option("MAXWAIT", t.MaxWait)
	q.option("TTL", t.TTL)
}

func (q *question) option(name, value string) {
	if value != "" {
		q.args = append(q.args, q.word(name), q.word(value))
	}
}
