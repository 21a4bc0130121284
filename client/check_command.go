package client

import (
	"strconv"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
)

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
	sharedOptions
	refundOf limit.Taken
	origin   *Result  // that of Of
	options  []string // the words after the cost

	sentAt time.Time // just before it was sent
}

// sharedOptions are the options that LIMITALL has once for all its limits. They are sent after the others.
type sharedOptions struct {
	ttl     time.Duration // 0: the default
	maxWait time.Duration // as in engine.Request
}

func (q *question) applyOptions(options []Option) {
	q.cost = 1
	for _, o := range options {
		o(q)
	}
}

// hasOnlyCost reports whether no option but Cost has an effect.
func (q *question) hasOnlyCost() bool {
	return len(q.options) == 0 && q.sharedOptions.withoutUnusedTTL(false) == sharedOptions{}
}

// withoutUnusedTTL returns the terms for a command. The server rejects a TTL without an ID, so that is left out, unless it is
// invalid and the caller should hear of it.
func (t sharedOptions) withoutUnusedTTL(hasID bool) sharedOptions {
	if !hasID && validTTL(t.ttl) {
		t.ttl = 0
	}
	return t
}

func validTTL(d time.Duration) bool {
	return d >= 0 && int64(d) <= engine.MaxReceiptTTL && d == truncateToMs(d)
}

// commandArgs returns the words of a command that checks one limit.
func (q *question) commandArgs(name string) []any {
	t := q.sharedOptions.withoutUnusedTTL(q.id != "")
	if name == "LIMIT" {
		args := append(make([]any, 0, 6+len(q.options)), name, q.policy, q.key)
		return appendUnlessBlocked(t.appendSharedOptions(q.appendCostAndOptions(args...)), q.address)
	}
	return t.appendSharedOptions(q.appendCostAndOptions(name, q.key, q.size, string(q.appendRateOrPeriod(nil))))
}

// buildCheckCommand returns the words of LIMITALL, or those of another command for its one request.
func buildCheckCommand(name string, requests []Request) []any {
	if name != "LIMITALL" {
		return requests[0].q.commandArgs(name)
	}
	args := make([]any, 1, 3+5*len(requests))
	args[0] = "LIMITALL"
	hasID := false
	for i := range requests {
		q := &requests[i].q
		args = q.appendCostAndOptions(append(args, q.policy, q.key)...)
		hasID = hasID || q.id != ""
	}
	return appendUnlessBlocked(mergeSharedOptions(requests).withoutUnusedTTL(hasID).appendSharedOptions(args), firstAddress(requests))
}

// mergeSharedOptions returns the longest TTL and the shortest wait. A negative TTL wins, so that it is reported.
func mergeSharedOptions(requests []Request) (t sharedOptions) {
	for i := range requests {
		q := &requests[i].q
		t.ttl = time.Duration(max(uint64(t.ttl), uint64(q.ttl)))
		if q.maxWait != 0 && (t.maxWait == 0 || q.maxWait < t.maxWait) {
			t.maxWait = q.maxWait
		}
	}
	return t
}

func (t sharedOptions) appendSharedOptions(args []any) []any {
	if t.maxWait != 0 {
		args = append(args, "MAXWAIT", string(t.appendMaxWait(nil)))
	}
	if t.ttl != 0 {
		args = append(args, "TTL", formatDuration(t.ttl))
	}
	return args
}

func (t sharedOptions) appendMaxWait(b []byte) []byte {
	if t.maxWait == limit.NoWait {
		return append(b, '0')
	}
	return appendDuration(b, t.maxWait)
}

// appendCostAndOptions appends cost and options as they are sent.
func (q *question) appendCostAndOptions(args ...any) []any {
	args = append(args, q.cost)
	for _, word := range q.options {
		args = append(args, word)
	}
	return args
}

// appendRateOrPeriod appends the rate, period or time to live.
func (q *question) appendRateOrPeriod(b []byte) []byte {
	if q.timed {
		return appendDuration(b, q.per)
	}
	return append(b, q.rate...)
}

// formatDuration writes a duration as commands read it. They have whole milliseconds;
// another is sent as it is, and the server says what is wrong with it.
func formatDuration(d time.Duration) string { return string(appendDuration(nil, d)) }

func appendDuration(b []byte, d time.Duration) []byte {
	if d%time.Millisecond != 0 {
		return append(b, d.String()...)
	}
	return append(strconv.AppendInt(b, d.Milliseconds(), 10), "ms"...)
}
