package ask

import (
	"net/netip"
	"strconv"
	"sync"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/answer"
)

// Limit is a limit for a request.
type Limit struct {
	Policy []byte // its name, or a limit spelled out as in LIMIT
	Key    []byte
	Cost   int64
	Lease  []byte // ID of the lease, for policies that limit concurrency
	Apart  Apart
	Fail   policy.FailMode // replaces the mode of the policy; FailDefault: it does not

	// Only Enforce reads these two.
	Counter []byte       // the stored key of a rule's inline limit, such as @login:ip=192.0.2.7; nil: Policy:Key
	From    netip.Prefix // the caller's address, for overrides of addresses and networks

	db uint8 // the same for all limits of a request; only CHECK has another than 0
}

// Stored returns the key under which Enforce counts.
func (l *Limit) Stored() []byte {
	if l.Counter != nil {
		return l.Counter
	}
	return engine.NamedKey(nil, l.Policy, l.Key)
}

// Apart says that a limit is decided separately. It neither changes the decision on the others nor depends on
// it.
type Apart uint8

// What can be done with a limit.
const (
	Together    Apart = iota // not separate: all or nothing with the others
	Alone                    // like LIMIT; the caller decides what a refusal means
	Shadow                   // like LIMIT with SHADOW: it refuses nothing, and counts what it would refuse
	Force                    // take Cost even if the limit has less, because it was already used
	Refund                   // give Cost back
	ShadowForce              // both Shadow and Force
)

// watches says whether the limit refuses nothing by itself.
func (a Apart) watches() bool { return a == Alone || a == Shadow || a == ShadowForce }

// question is a LIMITALL that is being built or decided, with the commands for separate limits.
type question struct {
	batch *Batch
	db    uint8
	args  [][]byte
	text  []byte // of the arguments that are made here
	modes []policy.FailMode
	reply []byte
	tx    engine.Tx // reads the policies for the answer; a new one would be a third of the garbage of a request
}

var questions = sync.Pool{New: func() any { return &question{batch: NewBatch()} }}

// Limits decides on 1 to 64 limits like LIMITALL: either all of them allow the request, or nothing is taken
// from any. It is for callers that do not speak the Redis protocol. An error is an *Error.
//
// Separate limits are decided at the same time. Only the Limits of the decision mention them.
func (a *Asker) Limits(limits []Limit) (answer.Decision, error) {
	if err := a.misplacedLease(limits); err != nil {
		return answer.Decision{}, err
	}
	d, err := a.limits(limits, Terms{})
	if err := repeatedLease(limits, &d); err != nil {
		return answer.Decision{}, err
	}
	return d, err
}

// limits is Limits with terms for those that are Together. It ignores the mode.
func (a *Asker) limits(limits []Limit, t Terms) (answer.Decision, error) {
	q := questions.Get().(*question)
	defer questions.Put(q)
	q.begin(limitAllName)
	defer q.end()
	for i := range limits {
		q.db = limits[i].db
		if l := &limits[i]; l.Apart == Together {
			q.args = append(q.args, l.Policy, l.Key, q.decimal(l.Cost))
			q.id(l, t)
			q.modes = append(q.modes, l.Fail)
		}
	}
	together := len(q.args) > 1
	if together {
		q.tail(t)
		if err := a.request(q, 0, 0); err != nil {
			return answer.Decision{}, err
		}
	}
	for i := range limits {
		l, begin, mode := &limits[i], len(q.args), len(q.modes)
		q.modes = append(q.modes, a.ownMode(l))
		switch l.Apart {
		case Together:
			continue
		case Refund:
			key := len(q.text)
			q.text = engine.NamedKey(q.text, l.Policy, l.Key)
			q.args = append(q.args, []byte("REFUND"), q.text[key:len(q.text):len(q.text)], q.decimal(l.Cost))
		case Force, ShadowForce:
			q.args = append(q.args, []byte("LIMIT"), l.Policy, l.Key, q.decimal(l.Cost), []byte("FORCE"))
		default:
			q.args = append(q.args, []byte("LIMIT"), l.Policy, l.Key, q.decimal(l.Cost))
			if l.Apart == Shadow {
				q.args = append(q.args, []byte("SHADOW"))
			}
		}
		if err := a.request(q, begin, mode); err != nil {
			return answer.Decision{}, err
		}
	}
	a.askTimed(q)
	return a.decision(q, limits, together)
}

// askTimed sends a batch of checks, and leaves the replies in q.reply.
func (a *Asker) askTimed(q *question) {
	begun := time.Now()
	a.Ask(q.batch)
	if a.Took != nil {
		a.Took(time.Since(begun))
	}
	q.reply = q.batch.Out
}

// begin starts a batch with the name of its first command.
func (q *question) begin(name []byte) *Batch {
	q.args, q.text, q.modes, q.db = append(q.args[:0], name), q.text[:0], q.modes[:0], 0
	b := q.batch
	b.Requests, b.Modes, b.Out, b.Applied, b.Why = b.Requests[:0], b.Modes[:0], q.reply[:0], false, ""
	return b
}

// end lets go of the caller's memory.
func (q *question) end() {
	clear(q.args)
	clear(q.batch.Requests)
}

// word writes an argument.
func (q *question) word(s string) []byte {
	q.text = append(q.text, s...)
	return q.text[len(q.text)-len(s) : len(q.text) : len(q.text)]
}

// decimal writes a number as an argument.
func (q *question) decimal(n int64) []byte {
	begin := len(q.text) // earlier text stays where it is, even if the memory has to grow
	q.text = strconv.AppendInt(q.text, n, 10)
	return q.text[begin:len(q.text):len(q.text)]
}

// request adds a command to the batch, with the arguments from begin on and the failure modes from mode on.
func (a *Asker) request(q *question, begin, mode int) error {
	args := q.args[begin:len(q.args):len(q.args)]
	cmd, wrong := a.Table.Find(args)
	if wrong != "" {
		return &Error{Text: wrong}
	}
	q.batch.Requests = append(q.batch.Requests, store.Request{Args: args, Cmd: cmd.Index(), DB: q.db, Proto: 2})
	q.batch.Modes = append(q.batch.Modes, q.modes[mode:])
	return nil
}

// decision reads the reply of LIMITALL, if there is one, and the replies for separate limits.
func (a *Asker) decision(q *question, limits []Limit, together bool) (answer.Decision, error) {
	d, r := answer.Decision{Allowed: true, Limits: make([]answer.Limit, len(limits))}, replies{rest: q.reply}
	a.State.BeginInto(&q.tx, 0)
	q.tx.Select(q.db)
	defer q.tx.End()
	if together {
		if _, err := a.readTogether(&d, &r, &q.tx, limits); err != nil {
			return answer.Decision{}, err
		}
	}
	for i := range limits {
		if limits[i].Apart == Together {
			continue
		}
		w, err := r.row(0)
		if err != nil && limits[i].Apart.watches() {
			d.Limits[i] = answer.Limit{Allowed: true, Shadow: true} // it must not refuse
			continue
		} else if err != nil {
			return answer.Decision{}, err
		}
		a.read(&d.Limits[i], &q.tx, &limits[i], &w)
		d.Limits[i].Shadow = d.Limits[i].Shadow || limits[i].Apart.watches()
	}
	return d, nil
}

// readTogether reads the reply of LIMITALL into d, which has room for the limits. It also returns the array of rows as it is.
func (a *Asker) readTogether(d *answer.Decision, r *replies, tx *engine.Tx, limits []Limit) (rows []byte, _ error) {
	fields, err := r.array()
	if err != nil {
		return nil, err
	}
	_, allowed, _ := r.item()
	r.skip(1)
	_, waitMs, _ := r.item()
	d.Allowed, d.Wait, rows = allowed > 0, wait(waitMs), r.rest
	if _, err := r.array(); err != nil {
		return nil, err
	}
	for i := range limits {
		if limits[i].Apart != Together {
			continue
		}
		w, err := r.row(1) // the policy comes first
		if err != nil {
			return nil, err
		}
		a.read(&d.Limits[i], tx, &limits[i], &w)
	}
	rows = rows[:len(rows)-len(r.rest)]
	r.skip(fields - 4)
	return rows, nil
}
