package client

import (
	"strconv"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
)

// Option changes how a check is made. The server returns an error for an option that
// the command does not have, and for two that do not go together.
type Option func(*question)

// Cost is how many units to take: 0 to 2^53−1, 1 without this option. 0 takes nothing and
// tells the state.
func Cost(units int64) Option { return func(q *question) { q.cost = units } }

// Peek returns what the decision would be, and takes nothing.
func Peek() Option { return inMode(limit.Peek, "PEEK") }

// Force takes the cost even beyond the limit, for a cost that is known only afterwards.
// Token buckets and windows have it.
func Force() Option { return inMode(limit.Force, "FORCE") }

// AtMost takes as much of the cost as there is; Result.Granted says how much. Token
// buckets and windows have it.
func AtMost() Option { return inMode(limit.AtMost, "ATMOST") }

func inMode(m limit.Mode, word string) Option {
	return func(q *question) { q.mode, q.options = m, append(q.options, word) }
}

// ID names a request, in 1 to 128 bytes. If it is allowed, it leaves a receipt: the same request is then allowed again
// and charged nothing, with the reason "repeat" under a policy, and Client.Settle can correct its cost. So never take an
// ID from the caller that you limit. Such a request is not decided from a loan.
//
// For a concurrency limit it names the lease, and a repeated check renews it. Without this option the server names it.
func ID(id string) Option {
	return func(q *question) {
		if id != "" {
			q.id, q.options = id, append(q.options, "ID", id)
		}
	}
}

// TTL is how long the receipt of a request with an ID lives: whole milliseconds, at most 24 h. 0 is the default: 30 s,
// or 10 minutes for Reserve. It does not change when a lease runs out. A check that leaves no receipt ignores it:
// one without an ID from you or from Options.Retry, a Peek, or one that is decided from a loan.
func TTL(d time.Duration) Option { return func(q *question) { q.ttl = d } }

// MaxWait has a leaky bucket deny a request whose Delay would be longer than d, rounded down to milliseconds. With 0
// or less, a request is allowed only if it need not wait. Policies of other algorithms delay nothing, and ignore it.
func MaxWait(d time.Duration) Option {
	d = whole(min(d, limit.MaxPeriod))
	if d <= 0 {
		d = limit.NoWait
	}
	return func(q *question) { q.maxWait = d }
}

// Fixed has Window count in windows that follow one another.
func Fixed() Option { return inWindow("fixed-window", "FIXED") }

// Log has Window count exactly for every stretch of time as long as the period. It takes
// 16 bytes of the server's memory for each request that counts.
func Log() Option { return inWindow("sliding-log", "LOG") }

func inWindow(algorithm, word string) Option {
	return func(q *question) { q.algorithm, q.options = algorithm, append(q.options, word) }
}

// Of tells Refund the Result of the request that took the units, so that units which have
// refilled since are not given back again. Refund gives nothing back if the request took
// nothing: it was denied, or only a failure mode or a shadow policy let it pass.
func Of(r Result) Option {
	return func(q *question) {
		// If the age were too short, units that have refilled would be given back. So it counts
		// from before the request was sent, and is rounded up. It is still too short if the
		// refund takes longer to arrive than the request did.
		age := time.Millisecond
		if r.taken > 0 {
			age += time.Since(r.asked).Truncate(time.Millisecond)
		}
		q.of, q.origin = limit.Taken{Age: int64(age), Units: r.taken}, &r
		q.options = append(q.options, "AGE", period(age), "OF", strconv.FormatInt(r.taken, 10))
	}
}

// question is what is asked, in a form that this process can answer too.
type question struct {
	// Either a limit in the words of a policy, as the command itself says it …
	algorithm string
	size      int64
	rate      string
	per       time.Duration // period or time to live
	timed     bool          // per takes the place of rate
	// … or a policy: its name, or algorithm:size:pace.
	policy string

	key      string
	address  string // for UNLESSBLOCKED, from the middleware; may be empty
	cost     int64
	mode     limit.Mode
	randomID bool   // the client has made id
	byCHECK  bool   // the reply is of CHECK, which does not say whether the key or the address is blocked
	isLease  bool   // the middleware knows that id names a lease
	id       string // of the request or the lease; may be empty
	terms
	of      limit.Taken
	origin  *Result  // that of Of
	options []string // the words after the cost

	asked time.Time // just before it was sent
}

// terms are the options that LIMITALL has once for all its limits. They are sent after the others.
type terms struct {
	ttl     time.Duration // 0: the default
	maxWait time.Duration // as in engine.Request
}

func (q *question) apply(options []Option) {
	q.cost = 1
	for _, o := range options {
		o(q)
	}
}

// plain reports whether no option but Cost has an effect.
func (q *question) plain() bool { return len(q.options) == 0 && q.terms.sent(false) == terms{} }

// sent returns the terms for a command. The server rejects a TTL without an ID, so that is left out, unless it is
// invalid and the caller should hear of it.
func (t terms) sent(hasID bool) terms {
	if !hasID && validTTL(t.ttl) {
		t.ttl = 0
	}
	return t
}

func validTTL(d time.Duration) bool {
	return d >= 0 && int64(d) <= engine.MaxReceiptTTL && d == whole(d)
}

// command returns the words of a command that checks one limit.
func (q *question) command(name string) []any {
	t := q.terms.sent(q.id != "")
	if name == "LIMIT" {
		args := append(make([]any, 0, 6+len(q.options)), name, q.policy, q.key)
		return appendAddress(t.appendTerms(q.words(args...)), q.address)
	}
	return t.appendTerms(q.words(name, q.key, q.size, string(q.appendPace(nil))))
}

// commandFor returns the words of LIMITALL, or those of another command for its one request.
func commandFor(name string, requests []Request) []any {
	if name != "LIMITALL" {
		return requests[0].q.command(name)
	}
	args := make([]any, 1, 3+5*len(requests))
	args[0] = "LIMITALL"
	hasID := false
	for i := range requests {
		q := &requests[i].q
		args = q.words(append(args, q.policy, q.key)...)
		hasID = hasID || q.id != ""
	}
	return appendAddress(termsOf(requests).sent(hasID).appendTerms(args), addressOf(requests))
}

// termsOf returns the longest TTL and the shortest wait. A negative TTL wins, so that it is reported.
func termsOf(requests []Request) (t terms) {
	for i := range requests {
		q := &requests[i].q
		t.ttl = time.Duration(max(uint64(t.ttl), uint64(q.ttl)))
		if q.maxWait != 0 && (t.maxWait == 0 || q.maxWait < t.maxWait) {
			t.maxWait = q.maxWait
		}
	}
	return t
}

func (t terms) appendTerms(args []any) []any {
	if t.maxWait != 0 {
		args = append(args, "MAXWAIT", string(t.appendMaxWait(nil)))
	}
	if t.ttl != 0 {
		args = append(args, "TTL", period(t.ttl))
	}
	return args
}

func (t terms) appendMaxWait(b []byte) []byte {
	if t.maxWait == limit.NoWait {
		return append(b, '0')
	}
	return appendPeriod(b, t.maxWait)
}

// words appends cost and options as they are sent.
func (q *question) words(args ...any) []any {
	args = append(args, q.cost)
	for _, word := range q.options {
		args = append(args, word)
	}
	return args
}

// appendPace appends the rate, period or time to live.
func (q *question) appendPace(b []byte) []byte {
	if q.timed {
		return appendPeriod(b, q.per)
	}
	return append(b, q.rate...)
}

// period writes a duration as commands read it. They have whole milliseconds;
// another is sent as it is, and the server says what is wrong with it.
func period(d time.Duration) string { return string(appendPeriod(nil, d)) }

func appendPeriod(b []byte, d time.Duration) []byte {
	if d%time.Millisecond != 0 {
		return append(b, d.String()...)
	}
	return append(strconv.AppendInt(b, d.Milliseconds(), 10), "ms"...)
}
