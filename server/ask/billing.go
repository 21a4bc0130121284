package ask

import (
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/check"
)

// Settle makes the costs of the request with that ID final, and releases its leases, as SETTLE does. known tells for
// each limit whether it had the request. A negative Cost is a missing one, which only a lease may have. An error is
// an *Error.
func (a *Asker) Settle(limits []Limit, id string) (known []bool, err error) {
	q := newQuery(a, 0)
	defer q.free()
	args := [][]byte{q.encoder.Word("SETTLE")}
	for _, l := range limits {
		if l.Cost < 0 {
			if kind := a.policies().resolvePolicy(l.Policy).Kind; kind != limit.KindLeases && (kind != limit.None || l.Lease == nil) {
				return nil, &Error{Text: "the final cost under policy " + policy.Quote(l.Policy) + " is missing: give it, or leave that check out to keep what it was charged"}
			}
			l.Cost = 1
		}
		if l.Lease == nil {
			l.Lease = q.encoder.Word(id)
		}
		args = append(args, l.Stored(), l.Lease, q.encoder.Number(l.Cost))
	}
	reply, wrong := q.askCommand(args)
	if wrong != nil {
		return nil, wrong
	}
	if len(limits) > 1 {
		_, err = reply.Array()
	}
	for err == nil && len(known) < len(limits) {
		var n int64
		n, err = reply.Number()
		known = append(known, n > 0)
	}
	if err != nil {
		return known, readError(err)
	}
	return known, nil
}

// Usage calls f with each row of USAGE: the name of a period, and its start_ms, end_ms, used, limit, remaining and
// exempt. An error is an *Error.
func (a *Asker) Usage(name, key string, f func(period string, fields [6]int64)) error {
	q := newQuery(a, 0)
	defer q.free()
	reply, wrong := q.askCommand([][]byte{q.encoder.Word("USAGE"), q.encoder.Word(name), q.encoder.Word(key)})
	if wrong != nil {
		return wrong
	}
	rows, err := reply.Array()
	if err != nil {
		return readError(err).withOutcome(false) // it only reads
	}
	for range rows {
		var fields [6]int64
		n, _ := reply.Array()
		period := reply.Text()
		reply.Integers(fields[:])
		reply.Skip(n - 7)
		if n < 7 || reply.Err() != nil {
			return errDamaged
		}
		f(string(period), fields)
	}
	return nil
}

// askCommand sends one command as the first batch of the query, and returns a reader of its reply.
func (q *query) askCommand(args [][]byte) (check.Reader, *Error) {
	if err := q.addRequest(args); err != nil {
		return check.Reader{}, err
	}
	q.asker.Ask(q.batch)
	return check.NewReader(q.batch.Out), nil
}
