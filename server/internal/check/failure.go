package check

import "github.com/stint-dev/stint/engine/policy"

// This file is the rule for limits that the store has not decided, on every protocol:
//
//  1. Blocks, bans and exemptions need no counter, so they come first.
//  2. Each other limit follows its own failure mode: see Failure.Mode.
//  3. A denial outranks an error, because callers may fail open after an error: see Verdict.

// PartlyCharged is appended to the OOM error of a cross-shard LIMITALL if some shards had already charged the
// request when another ran out of memory.
const PartlyCharged = " (its limits on other shards are charged)"

// Failure is why a limit was not decided.
type Failure uint8

// The kinds of failure.
const (
	NotApplied Failure = iota // there is no quorum, shard or upstream, and the request has certainly not been charged
	LostReply                 // the store may have charged the request
	NoRoom                    // the store replied with an error, for example because it has no memory for the key or lacks the policy
	Excluded                  // this node is not a member of its deployment
)

// Mode returns the failure mode to apply after f, given the mode chosen by the limit's rule, policy or server.
// shadow is true for a shadow limit, which never denies.
func (f Failure) Mode(chosen policy.FailMode, shadow bool) policy.FailMode {
	mode := chosen
	switch {
	case chosen == policy.FailLocal && f == NotApplied:
		return chosen // even for a shadow limit, so that the local share counts would-be denials
	case shadow:
		mode = policy.FailOpen
	case chosen == policy.FailLocal:
		// For the other failures, enforcing this node's share of the limit is unsafe. After LostReply, the store
		// may already have charged the request. After NoRoom, there may be no memory for a local counter. An
		// Excluded node would exceed the planned number of shares.
		mode = policy.FailClosed
	}
	if mode == policy.FailOpen && f == Excluded { // an error makes the caller try another node
		return policy.FailError
	}
	return mode
}

// Verdict is the outcome of a limit or a check. A check gets the highest verdict among its limits.
type Verdict uint8

// The verdicts, in ascending order of precedence.
const (
	Allow Verdict = iota
	Fail          // the caller gets the error
	Deny
)

// VerdictOf returns the verdict of one limit.
func VerdictOf(denies bool, reason Reason) Verdict {
	switch {
	case denies:
		return Deny
	case reason == ReasonError:
		return Fail
	}
	return Allow
}

// modeRanks ranks the failure modes by the strictest verdict that each can produce.
var modeRanks = [...]uint8{policy.FailOpen: 1, policy.FailError: 2, policy.FailLocal: 3, policy.FailClosed: 4}

// HigherMode returns the stricter of two failure modes. It is used when two limits share a counter.
func HigherMode(a, b policy.FailMode) policy.FailMode {
	if modeRanks[b] > modeRanks[a] {
		return b
	}
	return a
}
