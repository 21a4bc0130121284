package dispatch

import (
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/resp"
)

// Settle sets the final costs of the request with the given ID and releases its leases, as SETTLE does. known[i]
// reports whether limits[i] had a record of the request. A negative Cost means that no cost was given, which is
// valid only for a lease. A non-nil error is an *Error.
func (a *Asker) Settle(limits []Limit, id string) (known []bool, err error) {
	q := newQuery(a, 0)
	defer q.free()
	args := [][]byte{q.encoder.Word("SETTLE")}
	for _, l := range limits {
		if l.Cost < 0 {
			if kind := a.policies().resolvePolicy(l.Policy).Kind; kind != limit.KindLeases && (kind != limit.None || l.Lease == nil) {
				return nil, &Error{Text: "the final cost under policy " + policy.Quote(l.Policy) + " is missing: give a cost, or omit that check to keep its original charge"}
			}
			l.Cost = 1
		}
		if l.Lease == nil {
			l.Lease = q.encoder.Word(id)
		}
		args = append(args, l.Stored(), l.Lease, q.encoder.Number(l.Cost))
	}
	reply, sendErr := q.sendCommand(args)
	if sendErr != nil {
		return nil, sendErr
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
		return known, convertReaderError(err)
	}
	return known, nil
}

// Period is one row of the reply to USAGE: a key's usage in one quota period.
type Period struct {
	Period                         string
	StartMs, EndMs                 int64
	Used, Limit, Remaining, Exempt int64

	// These fields are nil if the reply lacks them. Settled is also nil if it is unknown.
	Granted, Overage, Settled, Kept *int64
}

// Periods runs USAGE for a policy and key, and returns its rows. A non-nil error is an *Error.
func (a *Asker) Periods(name, key string) ([]Period, error) {
	q := newQuery(a, 0)
	defer q.free()
	reply, sendErr := q.sendCommand([][]byte{q.encoder.Word("USAGE"), q.encoder.Word(name), q.encoder.Word(key)})
	if sendErr != nil {
		return nil, sendErr
	}
	rows, err := reply.Array()
	if err != nil {
		return nil, convertReaderError(err).withUnknownOutcome(false) // USAGE is read-only, so nothing can have been applied
	}
	var periods []Period
	for range rows {
		p, ok := readPeriod(&reply)
		if !ok {
			return nil, errCorruptReply
		}
		periods = append(periods, p)
	}
	return periods, nil
}

func readPeriod(reply *resp.Cursor) (p Period, ok bool) {
	var n [6]int64
	fields, _ := reply.Array()
	name := reply.Text()
	reply.Integers(n[:])
	p = Period{Period: string(name), StartMs: n[0], EndMs: n[1], Used: n[2], Limit: n[3], Remaining: n[4], Exempt: n[5]}
	unread := fields - 7
	for _, field := range []**int64{&p.Granted, &p.Overage, &p.Settled, &p.Kept} {
		if unread > 0 {
			*field = reply.NumberOrNull()
			unread--
		}
	}
	reply.Skip(unread)
	return p, unread >= 0 && reply.Err() == nil
}

// sendCommand sends one command as the first batch of the query, and returns a reader of its reply.
func (q *query) sendCommand(args [][]byte) (resp.Cursor, *Error) {
	if err := q.addRequest(args); err != nil {
		return resp.Cursor{}, err
	}
	q.asker.Ask(q.batch)
	return resp.NewCursor(q.batch.Out), nil
}
