package ask

import (
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// Settle makes the costs of the request with that ID final, and releases its leases, as SETTLE does. known tells for
// each limit whether it had the request. A negative Cost is a missing one, which only a lease may have. An error is
// an *Error.
func (a *Asker) Settle(limits []Limit, id string) (known []bool, err error) {
	q := questions.Get().(*question)
	defer questions.Put(q)
	q.begin([]byte("SETTLE"))
	defer q.end()
	for _, l := range limits {
		if l.Cost < 0 {
			if kind := a.limitOf(&l).Kind; kind != limit.KindLeases && (kind != limit.None || l.Lease == nil) {
				return nil, &Error{Text: "the final cost under policy " + policy.Quote(l.Policy) + " is missing: give it, or leave that check out to keep what it was charged"}
			}
			l.Cost = 1
		}
		if l.Lease == nil {
			l.Lease = q.word(id)
		}
		q.args = append(q.args, l.Stored(), l.Lease, q.decimal(l.Cost))
	}
	r, err := a.askOne(q)
	if err == nil && len(limits) > 1 {
		_, err = r.array()
	}
	for err == nil && len(known) < len(limits) {
		var n int64
		n, err = r.number()
		known = append(known, n > 0)
	}
	return known, err
}

// Usage calls f with each row of USAGE: the name of a period, and its start_ms, end_ms, used, limit, remaining and
// exempt. An error is an *Error.
func (a *Asker) Usage(name, key string, f func(period string, fields [6]int64)) error {
	q := questions.Get().(*question)
	defer questions.Put(q)
	q.begin([]byte("USAGE"))
	defer q.end()
	q.args = append(q.args, q.word(name), q.word(key))
	r, err := a.askOne(q)
	if err != nil {
		return err
	}
	rows, err := r.array()
	if e, ok := err.(*Error); ok && e.lost {
		e.lost = false // it only reads
	}
	for range rows {
		var fields [6]int64
		n, _ := r.array()
		_, _, period := r.item()
		for i := range fields {
			_, fields[i], _ = r.item()
		}
		r.skip(n - 7)
		if n < 7 || r.damaged {
			return errReply
		}
		f(string(period), fields)
	}
	return err
}

// askOne sends the arguments as one command.
func (a *Asker) askOne(q *question) (replies, error) {
	if err := a.request(q, 0, 0); err != nil {
		return replies{}, err
	}
	a.Ask(q.batch)
	q.reply = q.batch.Out
	return replies{rest: q.reply}, nil
}
