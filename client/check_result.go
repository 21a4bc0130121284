package client

import (
	"errors"
	"math"
	"time"

	"github.com/stint-dev/stint/engine/limit"
)

// Never is the RetryAfter of a request for which waiting does not help. Either the cost exceeds the limit, a
// non-renewing balance is too low, or the key is blocked indefinitely. It is also the duration
// of such a block in Client.Block.
const Never time.Duration = -1

// Result is the decision on a check. Its times are whole milliseconds, rounded up, so
// that waiting that long is enough.
type Result struct {
	// Allowed reports whether the request may proceed.
	Allowed bool
	// Granted is how many units were allowed: the whole cost, or with AtMost the part that was available. It is 0
	// if the request is denied.
	Granted int64
	// Limit is the limit that was applied, in units, including raises and grants. It is 0 if it is not known, and
	// for a calendar quota without any units.
	Limit int64
	// Remaining is the number of whole units left. It can be negative, for example after Force.
	Remaining int64
	// RetryAfter is how long to wait before retrying a denied request, or Never. It assumes that no other request
	// takes the units first. It is 0 if the request is allowed.
	RetryAfter time.Duration
	// Delay is how long to hold an allowed request back, so that requests go out at a
	// constant rate. Only leaky buckets have it.
	Delay time.Duration
	// ResetAfter is how long until the limit is fully replenished, if no other request comes. It is Never for a
	// lifetime quota that has been used, and for a key that is blocked indefinitely. If a policy has granted a
	// lease, it is the TTL of that lease.
	ResetAfter time.Duration
	// Reason explains the decision:
	//
	//   - "ok" or "quota", for an ordinary allowed or denied request
	//   - "reduced", "banned", "blocked", "exempt" or "shadow", only under a policy
	//   - "repeat", under a policy, if a request with your ID was allowed before
	//   - "open", "closed" or "local", if that failure mode of the server or of this client applied
	//   - "error", for an undecided limit with the failure mode error, if another limit denied the request
	Reason string
	// Lease is the id of the lease that a concurrency limit granted, else empty.
	Lease string
	// Local reports that this process decided the check from borrowed tokens: see Options.Borrow. Remaining,
	// RetryAfter and ResetAfter are then estimates. Local is false if a failure mode applied, even the mode Local.
	Local bool

	// localLease is the ID of a lease that a node's failure mode local has granted. It is not in Lease, because a
	// renewal would find it lost as soon as the outage ends.
	localLease string

	onlyBlocks bool // if Local: the borrow.Key.OnlyBlocks of the loan, needed to find the loan again
	byAddress  bool // if blocked: the block is on the client address, not on the key
	costFits   bool // the cost is within Limit and the limit resets, yet RetryAfter is Never; see isBalanceSpent

	// taken is the number of units charged, and sentAt is the time just before the request was sent. Refunds with
	// the option Of need both.
	taken      int64
	sentAt     time.Time
	loanPolicy string // if Local: the loan's policy, including the tier
}

// isBalanceSpent reports whether the request was denied by a balance that does not renew: a lifetime quota, or the
// prepaid units of GrantKept. The reply does not say so directly. It can be inferred, because every other limit is
// at least 1 and renews in full.
func (r *Result) isBalanceSpent() bool {
	byQuota := r.Reason == "quota" || r.Reason == "local"
	return byQuota && r.RetryAfter == Never && (r.Limit == 0 || r.ResetAfter == Never || r.costFits)
}

// isTighterThan reports whether r holds the caller back more than other: it is a denial with a longer wait, or has
// fewer units remaining.
func (r *Result) isTighterThan(other *Result) bool {
	switch {
	case r.Allowed != other.Allowed:
		return other.Allowed
	case r.Allowed:
		return r.Remaining < other.Remaining
	}
	return longerWait(r.RetryAfter, other.RetryAfter) != other.RetryAfter
}

// longerWait compares its arguments as unsigned, so that Never (−1) is the longest wait.
func longerWait(a, b time.Duration) time.Duration { return time.Duration(max(uint64(a), uint64(b))) }

// errUnexpectedReply means that the peer is not a stint server, or runs a much later version.
var errUnexpectedReply = errors.New("client: unexpected reply format; check that the server is stint")

// parseReply parses a decision from an array reply. Starting at offset, the reply has five integers, a reason if
// the check named a policy, and optionally a lease ID.
func (q *checkParams) parseReply(reply any, offset int) (Result, error) {
	n, err := readIntegers(reply, offset, 5)
	if err != nil {
		return Result{}, err
	}
	reason, leaseAt := "", offset+5
	if q.policy != "" {
		reason = fieldAt[string](reply, offset+reasonField)
		if reason == "" {
			return Result{}, errUnexpectedReply
		}
		leaseAt++
	}
	lease := fieldAt[string](reply, leaseAt) // the field is null if no lease was granted
	return q.newServerResult((*[5]int64)(n), reason, lease), nil
}

// newServerResult builds a Result from the parsed fields of the server's reply.
func (q *checkParams) newServerResult(n *[5]int64, reason, lease string) Result {
	if reason == "repeat" && (q.id == "" || q.randomID) { // hide the client's own retries from the caller
		reason = "ok"
	}
	r := q.newResult(n[0], n[1], n[2], n[3], n[4])
	if reason == reasonAddress {
		reason, r.byAddress = "blocked", true
	}
	r.fillServerFields(q.sentAt, q.mode, reason, lease)
	return r
}

// isLeaseReply reports whether a reply to LIMIT comes from a concurrency policy. Such a reply has a seventh field.
func isLeaseReply(reply any) bool {
	fields, _ := reply.([]any)
	return len(fields) > 6
}

// isFailureModeReason reports whether a reply's reason shows that a failure mode applied. The reason "error"
// appears only if another limit denies the same request.
func isFailureModeReason(reason string) bool {
	return reason == "open" || reason == "closed" || reason == "local" || reason == "error"
}

// fillServerFields sets the reason, the lease, and the fields needed for a refund. reason is empty if the check
// named no policy.
func (r *Result) fillServerFields(sentAt time.Time, mode limit.Mode, reason, lease string) {
	if reason != "" {
		r.Reason = reason
		if reason == "local" {
			r.localLease = lease
		}
		if reason != "ok" { // no lease and nothing to refund, as when a failure mode or a shadow policy allowed the request
			return
		}
	}
	r.Lease = lease
	if mode != limit.Peek && r.ResetAfter != 0 { // ResetAfter is 0 if the server applied a failure mode and charged nothing
		r.taken, r.sentAt = r.Granted, sentAt
	}
}

// newResult builds a Result from the five integers of a decision.
func (q *checkParams) newResult(allowed, appliedLimit, remaining, waitMs, resetMs int64) (r Result) {
	r.fillFromDecision(&limit.Result{Allowed: allowed, Limit: appliedLimit, Remaining: remaining, WaitMs: waitMs, ResetMs: resetMs}, q.cost, q.mode)
	return r
}

// fillFromDecision copies d into r, which must be the zero value. It works in place, because copying a Result
// measurably slows a direct call.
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

// durationFromMs converts milliseconds from a reply to a Duration. −1 becomes Never, and a value that would
// overflow becomes the maximum Duration.
func durationFromMs(ms int64) time.Duration {
	switch {
	case ms < 0:
		return Never
	case ms > math.MaxInt64/int64(time.Millisecond):
		return math.MaxInt64
	}
	return time.Duration(ms) * time.Millisecond
}
