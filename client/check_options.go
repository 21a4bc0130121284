package client

import (
	"strconv"
	"time"

	"github.com/stint-dev/stint/engine/limit"
)

// Option changes how a check is made. The server returns an error for an option that
// the command does not have, and for two that do not go together.
type Option func(*question)

// Cost is how many units to take: 0 to 2^53−1, 1 without this option. 0 takes nothing and
// tells the state.
func Cost(units int64) Option { return func(q *question) { q.cost = units } }

// Peek returns what the decision would be, and takes nothing.
func Peek() Option { return newModeOption(limit.Peek, "PEEK") }

// Force takes the cost even beyond the limit, for a cost that is known only afterwards.
// Token buckets and windows have it.
func Force() Option { return newModeOption(limit.Force, "FORCE") }

// AtMost takes as much of the cost as there is; Result.Granted says how much. Token
// buckets and windows have it.
func AtMost() Option { return newModeOption(limit.AtMost, "ATMOST") }

func newModeOption(m limit.Mode, keyword string) Option {
	return func(q *question) { q.mode, q.options = m, append(q.options, keyword) }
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
	d = truncateToMs(min(d, limit.MaxPeriod))
	if d <= 0 {
		d = limit.NoWait
	}
	return func(q *question) { q.maxWait = d }
}

// Fixed has Window count in windows that follow one another.
func Fixed() Option { return newWindowOption("fixed-window", "FIXED") }

// Log has Window count exactly for every stretch of time as long as the period. It takes
// 16 bytes of the server's memory for each request that counts.
func Log() Option { return newWindowOption("sliding-log", "LOG") }

func newWindowOption(algorithm, keyword string) Option {
	return func(q *question) { q.algorithm, q.options = algorithm, append(q.options, keyword) }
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
			age += time.Since(r.sentAt).Truncate(time.Millisecond)
		}
		q.refundOf, q.origin = limit.Taken{Age: int64(age), Units: r.taken}, &r
		q.options = append(q.options, "AGE", formatDuration(age), "OF", strconv.FormatInt(r.taken, 10))
	}
}

// costIfOnlyOption returns the cost of a call, and whether no other option has an effect.
func costIfOnlyOption(options []Option) (cost int64, ok bool) {
	if len(options) == 0 {
		return 1, true
	}
	x := directCallPool.Get().(*directCall)
	defer x.returnToPool()
	x.q.options, x.q.sharedOptions = x.q.options[:0], sharedOptions{}
	x.q.applyOptions(options)
	return x.q.cost, x.q.hasOnlyCost()
}
