package client

import (
	"strconv"
	"time"

	"github.com/stint-dev/stint/engine/limit"
)

// Option changes how a question is asked. The server returns an error for an option that
// the command does not have, and for two that do not go together.
type Option func(*question)

// Cost is how many units to take: 0 to 2^53−1, 1 without this option. 0 takes nothing and
// tells the state.
func Cost(units int64) Option { return func(q *question) { q.cost = units } }

// Peek tells what the answer would be, and takes nothing.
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

// ID names the lease of a concurrency limit, in 1 to 128 bytes. Asking again with the same
// ID renews the lease, so that you can repeat the question if its answer was lost. Without
// this option the server makes an ID.
func ID(id string) Option {
	return func(q *question) {
		if id != "" {
			q.id, q.options = id, append(q.options, "ID", id)
		}
	}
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
// nothing: it was refused, or only a failure mode or a shadow policy let it pass.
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

	key     string
	cost    int64
	mode    limit.Mode
	id      string // of a lease; empty: to be made
	of      limit.Taken
	origin  *Result  // that of Of
	options []string // the words after the cost

	asked time.Time // just before it was sent
}

func (q *question) apply(options []Option) {
	q.cost = 1
	for _, o := range options {
		o(q)
	}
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
