package ask

import (
	"slices"
	"sync"
	"time"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/answer"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/resp"
)

// query decides a typed check for a caller that does not speak the Redis protocol. It encodes the check as commands,
// which may travel to a leader or an upstream, and decodes their replies. One query may send several batches in turn.
type query struct {
	asker *Asker
	db    uint8

	leftReceipts bool // an attempt that did not decide the check may have left some

	check check.Check // of buildCheck
	text  []byte      // of its addresses and terms

	batch     *Batch
	encoder   check.Encoder
	modes     []policy.FailMode // memory of batch.Modes
	rows      []check.Row
	describer rowDescriber
}

var queries = sync.Pool{New: func() any { return &query{batch: NewBatch()} }}

// newQuery returns a query on a database. Call free afterwards.
func newQuery(a *Asker, db uint8) *query {
	q := queries.Get().(*query)
	q.asker, q.db, q.text, q.leftReceipts = a, db, q.text[:0], false
	return q
}

// free returns the memory to the pool, without anything that belongs to the caller.
func (q *query) free() {
	q.resetBatch()
	q.check.Reset()
	queries.Put(q)
}

// buildCheck converts the arguments of a call.
func (q *query) buildCheck(limits []Limit, t Terms) *check.Check {
	c := &q.check
	c.ID, c.TTL.Word, c.MaxWait.Word, c.Mode = q.copyText(t.ID), q.copyText(t.TTL), q.copyText(t.MaxWait), t.Mode
	for i := range limits {
		l := &limits[i]
		begin := len(q.text) // earlier text stays where it is, even if the memory has to grow
		if l.From.IsValid() {
			q.text = policy.AppendNetwork(q.text, l.From)
		}
		c.Limits = append(c.Limits, check.Limit{
			Policy: l.Policy, Key: l.Key, Cost: l.Cost, ID: l.Lease, Address: slices.Clip(q.text[begin:]),
			Counter: l.Counter, Fail: l.Fail, Handling: check.Handling(l.Apart),
		})
	}
	return c
}

// copyText returns nil for an empty text, which is an option that is not given.
func (q *query) copyText(text string) []byte {
	if text == "" {
		return nil
	}
	q.text = append(q.text, text...)
	return slices.Clip(q.text[len(q.text)-len(text):])
}

// resetBatch empties the batch. The words and rows of the last one become invalid.
func (q *query) resetBatch() {
	b := q.batch
	clear(b.Requests)
	q.encoder.Reset()
	q.modes = q.modes[:0]
	b.Requests, b.Modes, b.Out, b.Applied, b.Why = b.Requests[:0], b.Modes[:0], b.Out[:0], false, ""
}

// addRequest adds a command to the batch, with the failure modes that its caller chose.
func (q *query) addRequest(args [][]byte, modes ...policy.FailMode) *Error {
	cmd, wrong := q.asker.Table.Find(args)
	if wrong != "" {
		return &Error{Text: wrong}
	}
	q.modes = append(q.modes, modes...)
	q.batch.Requests = append(q.batch.Requests, store.Request{Args: args, Cmd: cmd.Index(), DB: q.db, Proto: resp.RESP2})
	q.batch.Modes = append(q.batch.Modes, q.modes[len(q.modes)-len(modes):])
	return nil
}

// sendTimedBatch sends a batch of checks, and returns a reader of its replies.
func (q *query) sendTimedBatch() check.Reader {
	begun := time.Now()
	q.asker.Ask(q.batch)
	q.reportDuration(begun)
	for _, note := range q.batch.notes {
		q.leftReceipts = q.leftReceipts || note == noteResent
	}
	return check.NewReader(q.batch.Out)
}

func (q *query) reportDuration(begun time.Time) {
	if q.asker.Took != nil {
		q.asker.Took(time.Since(begun))
	}
}

// readRows reads one reply, which must have so many rows. They are valid until the next call.
func (q *query) readRows(replies *check.Reader, cmd check.Command, count int) ([]check.Row, *Error) {
	rows, err := replies.Rows(cmd, q.rows[:0])
	q.rows = rows
	if err != nil || len(rows) != count {
		cause := convertReaderError(err)
		q.leftReceipts = q.leftReceipts || cause.partlyCharged
		return nil, cause
	}
	mapAddressReasonToBlocked(rows)
	return rows, nil
}

// resolveFailureMode returns the failure mode of a limit in an outage.
func (q *query) resolveFailureMode(l *check.Limit) appliedMode {
	policies := q.asker.policies()
	return policies.resolveFailureMode(l.Policy, policies.callerFailureMode(l), q.asker.Mode, check.NotApplied)
}

// result is what became of a check.
type result struct {
	answer.Decision
	granted []int64 // units, by limit; nil: the costs if the request is allowed, and otherwise none
	cause   *Error  // why a limit was not decided, or the request is invalid
	failed  bool    // a limit is in mode error and none denies, so the caller must get cause
}

// failedResult returns the result of a check of which nothing is known.
func failedResult(cause *Error) result {
	return result{Decision: answer.Decision{Wait: time.Second}, cause: cause, failed: true}
}

// isInvalid reports whether the request itself is the cause, so that no failure mode applies.
func (r *result) isInvalid() bool { return r.cause != nil && !r.cause.Down }

// combineLimitDecisions makes the decision on the request from those on the limits of c.
func (r *result) combineLimitDecisions(c *check.Check) {
	verdict, wait := check.Allow, uint64(0)
	r.Allowed = true
	for i := range r.Limits {
		l := &r.Limits[i]
		verdict = max(verdict, check.VerdictOf(!l.Allowed && !l.Shadow, check.Reason(l.Reason)))
		if !l.Allowed && c.Limits[i].Handling == check.Together {
			r.Allowed, wait = false, max(wait, uint64(l.Wait)) // unsigned, so that Never is the longest
		}
	}
	r.Wait, r.failed = time.Duration(wait), verdict == check.Fail
	if r.failed {
		r.Allowed, r.Wait = false, time.Second
	}
}
