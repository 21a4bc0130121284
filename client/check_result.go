package client

import (
	"errors"
	"math"
	"time"

	"github.com/stint-dev/stint/engine/limit"
)

// Never is the RetryAfter of a request for which waiting does not help: it costs more than the limit, or than what is
// left of a balance that does not renew, or its key is blocked without an end.
const Never time.Duration = -1

// Result is the decision on a check. Its times are whole milliseconds, rounded up, so
// that waiting that long is enough.
type Result struct {
	// Allowed: go on.
	Allowed bool
	// Granted is how many units were allowed: the cost, or with AtMost as much of it as
	// there was; 0 if denied.
	Granted int64
	// Limit is the limit that was applied, units, with raises and grants. It is 0 if it is not known, and for a calendar
	// quota without any units.
	Limit int64
	// Remaining is how many whole units are left; below 0 after Force.
	Remaining int64
	// RetryAfter is how long to wait before trying again, or Never; 0 if allowed. The same
	// request passes then unless another one got there first.
	RetryAfter time.Duration
	// Delay is how long to hold an allowed request back, so that requests go out at a
	// constant rate. Only leaky buckets have it.
	Delay time.Duration
	// ResetAfter is how long until the limit is as new if no other request comes; Never for a lifetime quota in use.
	ResetAfter time.Duration
	// Reason is ok or quota, and under a policy also reduced, banned, blocked, exempt, shadow, or repeat for an ID of
	// yours that was allowed before. It is open, closed or local if a failure mode applied, the server's or this client's.
	// It is error for a limit in that mode which was not decided, while another limit denied the request.
	Reason string
	// Lease is the id of the lease that a concurrency limit granted, else empty.
	Lease string
	// Local says that this process decided, from a loan: see Options.Borrow. Remaining, RetryAfter and ResetAfter
	// are estimates then. It is false if a failure mode applied, even the mode Local.
	Local bool

	onlyBlocks bool // of a Local one: its loan is that for requests with an address
	byAddress  bool // of a blocked one: the address is blocked, and the key is not
	costFits   bool // of one that can never pass, although its limit resets: the cost is within Limit

	// For Of: how many units the server took, and when the request was about to be sent.
	taken      int64
	sentAt     time.Time
	loanPolicy string // of a Local one: the policy of its loan, with the tier
}

// isBalanceSpent reports whether a lifetime quota or a lack of kept units has denied the request. Other limits have at least
// one unit, and renew in full.
func (r *Result) isBalanceSpent() bool {
	byQuota := r.Reason == "quota" || r.Reason == "local"
	return byQuota && r.RetryAfter == Never && (r.Limit == 0 || r.ResetAfter == Never || r.costFits)
}

// errUnexpectedReply: the other side is no stint server, or a much later version.
var errUnexpectedReply = errors.New("client: the reply is none of a stint server")

// readIntegers reads n integers from the place at on.
func readIntegers(reply any, offset, n int) ([]any, []int64, error) {
	list, ok := reply.([]any)
	if !ok || len(list) < offset+n {
		return nil, nil, errUnexpectedReply
	}
	ints := make([]int64, n)
	for i := range ints {
		ints[i], ok = list[offset+i].(int64)
		if !ok {
			return nil, nil, errUnexpectedReply
		}
	}
	return list[offset+n:], ints, nil
}

// parseReply reads a decision: five integers from the place at on, then under a policy a reason, and the id of a
// lease if there is one.
func (q *question) parseReply(reply any, offset int) (Result, error) {
	rest, n, err := readIntegers(reply, offset, 5)
	if err != nil {
		return Result{}, err
	}
	var reason, lease string
	if q.policy != "" {
		var ok bool
		if len(rest) > 0 {
			reason, ok = rest[0].(string)
		}
		if !ok {
			return Result{}, errUnexpectedReply
		}
		rest = rest[1:]
	}
	if len(rest) > 0 {
		lease, _ = rest[0].(string) // nil when there is none
	}
	return q.newServerResult((*[5]int64)(n), reason, lease), nil
}

// newServerResult is the Result for a reply of the server.
func (q *question) newServerResult(n *[5]int64, reason, lease string) Result {
	if reason == "repeat" && (q.id == "" || q.randomID) { // the caller has asked once
		reason = "ok"
	}
	r := q.newResult(n[0], n[1], n[2], n[3], n[4])
	if reason == reasonAddress {
		reason, r.byAddress = "blocked", true
	}
	r.fillServerFields(q.sentAt, q.mode, reason, lease)
	return r
}

// isLeaseReply reports whether a reply of LIMIT is that of a concurrency policy, which has a seventh field.
func isLeaseReply(reply any) bool {
	fields, _ := reply.([]any)
	return len(fields) > 6
}

// isFailureModeReason reports whether a reason is that of a failure mode. A limit in mode error has a row only if another
// limit denies the request.
func isFailureModeReason(reason string) bool {
	return reason == "open" || reason == "closed" || reason == "local" || reason == "error"
}

// fillServerFields adds what only a server's decision has. reason is empty without a policy.
func (r *Result) fillServerFields(sentAt time.Time, mode limit.Mode, reason, lease string) {
	if reason != "" {
		r.Reason = reason
		if reason != "ok" { // a failure mode or a shadow policy let it pass: nothing is kept of it
			return
		}
	}
	r.Lease = lease
	if mode != limit.Peek && r.ResetAfter != 0 { // 0: a failure mode of the server answered, and took nothing
		r.taken, r.sentAt = r.Granted, sentAt
	}
}

// newResult is the Result for the integers of a decision.
func (q *question) newResult(allowed, appliedLimit, remaining, waitMs, resetMs int64) (r Result) {
	r.fillFromDecision(&limit.Result{Allowed: allowed, Limit: appliedLimit, Remaining: remaining, WaitMs: waitMs, ResetMs: resetMs}, q.cost, q.mode)
	return r
}

// fillFromDecision fills a zero Result in place, because copies of it show in the time of a direct call.
func (r *Result) fillFromDecision(d *limit.Result, cost int64, mode limit.Mode) {
	r.Limit, r.Remaining, r.ResetAfter = d.Limit, d.Remaining, durationFromMs(d.ResetMs)
	if d.Allowed <= 0 {
		r.Reason, r.RetryAfter = "quota", durationFromMs(d.WaitMs)
		r.costFits = d.WaitMs < 0 && d.ResetMs > 0 && cost <= d.Limit
		return
	}
	r.Allowed, r.Reason, r.Delay, r.Granted = true, "ok", durationFromMs(d.WaitMs), cost
	if mode == limit.AtMost {
		r.Granted = d.Allowed
	}
}

// durationFromMs is a time of the wire. −1 is Never; what is too long for a Duration
// is the longest.
func durationFromMs(ms int64) time.Duration {
	switch {
	case ms < 0:
		return Never
	case ms > math.MaxInt64/int64(time.Millisecond):
		return math.MaxInt64
	}
	return time.Duration(ms) * time.Millisecond
}
